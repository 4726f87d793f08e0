-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_replay(m record, new_id bigint) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    message outbox_incoming := outbox_compat_incoming(m);
BEGIN
    message.id := new_id;
    RETURN outbox_compat_verdict(outbox_classify_replay(message));
END
$$;

COMMENT ON FUNCTION outbox_receive_replay IS
    'Deprecated: use outbox_classify_replay';
