-- A handler sends this in one string with its COMMIT, which the error prevents.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_check_transaction(expected xid8) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF pg_current_xact_id_if_assigned() IS DISTINCT FROM expected THEN
        RAISE EXCEPTION 'a handler must not end its transaction: remove its COMMIT or ROLLBACK'
            USING ERRCODE = 'invalid_transaction_termination';
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_check_transaction IS
    'Internal: fails unless this is still the transaction that called outbox_apply';
