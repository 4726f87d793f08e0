-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_verdict(m record) RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
    RETURN outbox_compat_verdict(outbox_classify(outbox_compat_incoming(m)));
END
$$;

COMMENT ON FUNCTION outbox_receive_verdict IS
    'Deprecated: use outbox_classify';
