-- `outbox migrate --inbox --require-apply` adds the trigger outbox_require_apply. Unlike a row, a
-- trigger survives a schema-only dump.
--
-- Execute: dispatcher, operator, reader
CREATE OR REPLACE FUNCTION outbox_requires_apply() RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT EXISTS (SELECT FROM pg_trigger AS t
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_require_apply')
$$;

COMMENT ON FUNCTION outbox_requires_apply IS
    'Whether a message is done only with its record';
