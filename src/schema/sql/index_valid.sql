-- Called by index::build. Whether the index is valid; an interrupted build leaves an invalid one.
-- Locks nothing.
-- Zero rows: it does not exist.
SELECT i.indisvalid AS "is_valid!"
FROM pg_catalog.pg_index AS i
WHERE i.indrelid = 'outbox'::regclass AND i.indexrelid = to_regclass('outbox_done_by_aggregate')
