-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_by_body(m record, hash bigint) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    message outbox_incoming := outbox_compat_incoming(m);
BEGIN
    message.body_hash := hash;
    RETURN outbox_compat_verdict(outbox_classify_by_body(message));
END
$$;

COMMENT ON FUNCTION outbox_receive_by_body IS
    'Deprecated: use outbox_classify_by_body';
