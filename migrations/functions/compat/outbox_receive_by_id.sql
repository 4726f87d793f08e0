-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_by_id(m record, body record) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    message outbox_incoming := outbox_compat_incoming(m);
BEGIN
    message.body_hash := body.hash;
    message.envelope_id := body.envelope_id;
    RETURN outbox_compat_verdict(outbox_classify_by_id(message));
END
$$;

COMMENT ON FUNCTION outbox_receive_by_id IS
    'Deprecated: use outbox_classify_by_id';
