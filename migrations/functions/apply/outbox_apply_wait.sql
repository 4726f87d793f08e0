-- The lock_timeout of outbox_apply is short, since each waiting request occupies one of the handler's
-- connections.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_wait(wanted bigint, lock_key bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_advisory_xact_lock(lock_key);
EXCEPTION WHEN lock_not_available THEN
    RAISE EXCEPTION 'message % waits for an earlier request of its aggregate, whose '
        'transaction is still open: roll back; `outbox status` names its session', wanted
        USING ERRCODE = 'lock_not_available';
END
$$;

COMMENT ON FUNCTION outbox_apply_wait IS
    'Internal: waits for the transaction that holds the lock of the message''s aggregate';
