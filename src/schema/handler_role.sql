-- The additional role of an outbox that requires outbox_apply for some types. Runs after roles.sql.
GRANT SELECT (version, success) ON outbox_migrations TO outbox_handler;
GRANT EXECUTE ON FUNCTION outbox_apply, outbox_apply_group, outbox_apply_take_back TO outbox_handler;

DO $$
DECLARE
    schema regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
BEGIN
    EXECUTE format('GRANT USAGE ON SCHEMA %s TO outbox_handler', schema);
END
$$;
