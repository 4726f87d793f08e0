-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_may_precede(
    m record, later_id bigint, later_row bigint, written_by timestamptz) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN outbox_may_precede(outbox_compat_incoming(m), later_id, later_row, written_by);
END
$$;

COMMENT ON FUNCTION outbox_receive_may_precede IS
    'Deprecated: use outbox_may_precede';
