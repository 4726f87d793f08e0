-- Called by dispatcher::purge, after the rows are gone. Adds $1 purged rows up for the metrics.
-- Locks the one row of outbox_sample. A statement of its own: inside of purge.sql, one purge would wait for the end of another one.
-- Zero rows: always; one is updated.
UPDATE outbox_sample
SET purged = purged + $1::bigint
