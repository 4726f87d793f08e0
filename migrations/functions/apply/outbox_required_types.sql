-- The list is the argument of a trigger. Unlike a row, that survives a schema-only dump and a test
-- cleaner.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_required_types() RETURNS text[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    argument bytea;
BEGIN
    SELECT t.tgargs INTO argument FROM pg_trigger AS t
    WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_require_apply_for';
    RETURN coalesce(convert_from(rtrim(argument, decode('00', 'hex')), getdatabaseencoding()), '{}');
END
$$;

COMMENT ON FUNCTION outbox_required_types IS
    'Internal: the aggregate types of an outbox whose messages are done only with their record';
