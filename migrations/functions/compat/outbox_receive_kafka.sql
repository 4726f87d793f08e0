-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_kafka(m record) RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
    RETURN outbox_compat_verdict(outbox_classify_kafka(outbox_compat_incoming(m)));
END
$$;

COMMENT ON FUNCTION outbox_receive_kafka IS
    'Deprecated: use outbox_classify_kafka';
