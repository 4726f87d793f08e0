-- Restore the default privileges. If an event trigger has enabled row level security for a new table, undo
-- that: it would hide all rows from every role but the owner.
DO $outbox_defaults$
DECLARE
    secured CONSTANT text := current_setting('outbox.secured_tables');
    tables regclass[];
    name regclass;
BEGIN
    EXECUTE current_setting('outbox.restore_defaults');
    IF secured <> 'all' THEN
        SELECT array_agg(c.oid::regclass) INTO tables
        FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = c.relnamespace
        WHERE n.nspname = current_schema() AND starts_with(c.relname, 'outbox') AND c.relrowsecurity
          AND c.oid <> ALL (secured::oid[]);
    END IF;
    PERFORM set_config('outbox.undid_row_security', (tables IS NOT NULL)::text, true);
    IF tables IS NOT NULL THEN
        FOREACH name IN ARRAY tables LOOP
            EXECUTE format('ALTER TABLE %s DISABLE ROW LEVEL SECURITY', name);
        END LOOP;
        RAISE NOTICE 'row level security was not enabled for the new tables: privileges protect them';
    END IF;
END
$outbox_defaults$;
