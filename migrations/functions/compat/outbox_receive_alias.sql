-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_alias(m record, id bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM outbox_store_alias(outbox_compat_incoming(m), id);
END
$$;

COMMENT ON FUNCTION outbox_receive_alias IS
    'Deprecated: use outbox_store_alias';
