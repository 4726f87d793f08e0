-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_is_behind_move(m record) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN outbox_is_behind_move(outbox_compat_incoming(m));
END
$$;

COMMENT ON FUNCTION outbox_receive_is_behind_move IS
    'Deprecated: use outbox_is_behind_move';
