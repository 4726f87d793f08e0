-- RDS Proxy pins a connection that sends SET or set_config, but not one that calls a function.
--
-- A data API offers this function to anonymous callers, and keeps their identity in settings. So it
-- changes only the settings that a Rust service needs, and only for a role that handles or receives.
-- Its callers have no grant on it, so it checks that for itself.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_set_local(setting text, value text) RETURNS text
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
    IF NOT (has_function_privilege('outbox_apply(text)'::regprocedure, 'EXECUTE')
        OR has_function_privilege(
            'outbox_receive_event(text, text, text, text, text, text)'::regprocedure, 'EXECUTE')
        OR has_function_privilege(
            'outbox_receive_unhandled_event(text, text, text, text, text, text)'::regprocedure, 'EXECUTE'))
    THEN
        RAISE EXCEPTION 'permission denied for function outbox_set_local'
            USING ERRCODE = 'insufficient_privilege',
                  HINT = 'Grant this login the role handler or receiver.';
    END IF;

    IF (setting IN ('client_connection_check_interval', 'idle_in_transaction_session_timeout',
                    'statement_timeout')) IS NOT TRUE
    THEN
        RAISE EXCEPTION 'outbox_set_local does not change this setting: use SET LOCAL'
            USING ERRCODE = 'insufficient_privilege';
    END IF;

    RETURN set_config(setting, value, true);
END
$$;

COMMENT ON FUNCTION outbox_set_local IS
    'Internal: sets one of three timeouts until the transaction ends, for a role that handles or receives';
