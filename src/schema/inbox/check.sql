-- Refuse a schema that must not become an inbox. This runs before any migration.
<<inbox>>
DECLARE
    in_use boolean;
BEGIN
    IF NOT EXISTS (SELECT FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = c.relnamespace
                   WHERE c.relname = 'outbox' AND n.nspname = current_schema()) THEN
        -- The default search_path is "$user", public.
        IF EXISTS (SELECT FROM pg_roles WHERE rolname = current_schema())
            AND EXISTS (SELECT FROM pg_class
                        WHERE relname = 'outbox' AND relnamespace = to_regnamespace('public')) THEN
            RAISE EXCEPTION 'an inbox in schema % would hide public.outbox from the role of that '
                'name: choose another schema, for example %_inbox', current_schema(), current_schema();
        END IF;
        EXIT inbox;
    END IF;
    EXIT inbox WHEN EXISTS (
        SELECT FROM pg_trigger WHERE tgrelid = to_regclass('outbox') AND tgname = 'outbox_inbox');
    IF to_regclass('outbox_received') IS NOT NULL THEN
        -- An inbox that has lost its trigger.
        EXIT inbox WHEN EXISTS (SELECT FROM outbox_received);
    END IF;
    in_use := EXISTS (SELECT FROM outbox);
    IF to_regclass('outbox_destination') IS NOT NULL THEN
        in_use := in_use OR EXISTS (SELECT FROM outbox_destination)
            OR EXISTS (SELECT FROM outbox_sample WHERE purged > 0);
    END IF;
    IF in_use THEN
        RAISE EXCEPTION 'schema % has an outbox that is in use: give the inbox a schema of its own '
            'with --schema', current_schema();
    END IF;
END;
