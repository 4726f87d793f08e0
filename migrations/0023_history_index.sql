-- An index of done messages by aggregate.
--
-- Queries select it with LIKE, and outbox_done with =. With equal predicates, a plan made while both
-- are empty may read all of the wrong one.
--
-- CREATE INDEX blocks producers, so only a small table is indexed here. On OBOX9, `outbox migrate`
-- builds the index concurrently and applies this migration again.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    is_valid CONSTANT boolean := (
        SELECT i.indisvalid FROM pg_index AS i
        WHERE i.indrelid = 'outbox'::regclass
          AND i.indexrelid = to_regclass(format('%s.outbox_done_by_aggregate', schema)));
BEGIN
    IF is_valid THEN
        RETURN;
    END IF;
    IF NOT is_valid OR pg_relation_size('outbox') > 8 * 1024 * 1024 THEN
        RAISE EXCEPTION 'building the index outbox_done_by_aggregate here would block producers'
            USING ERRCODE = 'OBOX9', HINT = format(
                'Use `outbox migrate`. Or run this outside a transaction, then migrate again: '
                'DROP INDEX CONCURRENTLY IF EXISTS %1$s.outbox_done_by_aggregate; '
                'CREATE INDEX CONCURRENTLY outbox_done_by_aggregate ON %1$s.outbox (aggregate_id, id) '
                'WHERE status LIKE ''done'';', schema);
    END IF;
    CREATE INDEX outbox_done_by_aggregate ON outbox (aggregate_id, id) WHERE status LIKE 'done';
END
$$;
