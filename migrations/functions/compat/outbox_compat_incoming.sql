-- The functions of this folder took an undeclared record up to schema 41. They stay because
-- `migrate --roles` of older programs names them, and because a call of the older outbox_store can
-- outlast the migration. Nothing else calls them.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_compat_incoming(m record) RETURNS outbox_incoming
LANGUAGE plpgsql AS $$
DECLARE
    body CONSTANT record := outbox_receive_body(m.payload);
BEGIN
    RETURN jsonb_populate_record(NULL::outbox_incoming, to_jsonb(m) || jsonb_build_object(
        'written_at', m.headers -> 'outbox:time', 'body_hash', body.hash, 'envelope_id', body.envelope_id));
END
$$;

COMMENT ON FUNCTION outbox_compat_incoming IS
    'Internal: converts the argument of a deprecated function';
