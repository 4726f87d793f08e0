-- Closes what every role could do through the functions that PUBLIC may execute.

-- These run with their owner's privileges, so a role that attached one to a temporary table of its own
-- could enqueue or write the audit log. A trigger needs the privilege only when it is created, and
-- `migrate --roles` has always revoked it.
REVOKE ALL ON FUNCTION outbox_audit_is_kept, outbox_guard_insert, outbox_new_message_insert,
    outbox_other_server, outbox_truncate, outbox_wake FROM PUBLIC;

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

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

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{}';
    replaced CONSTANT name[] := '{
        outbox_set_local}';
    name text;
BEGIN
    FOREACH name IN ARRAY created LOOP
        EXECUTE format('ALTER FUNCTION %I OWNER TO %s', name, owner);
    END LOOP;
    FOR name IN
        SELECT p.proname FROM pg_proc AS p
        WHERE p.pronamespace = schema AND p.proname = ANY (created || replaced)
          AND (p.prosecdef OR p.proconfig::text LIKE '%search_path=%')
    LOOP
        EXECUTE format('ALTER FUNCTION %I SET search_path = %s, pg_temp', name, schema);
    END LOOP;
END
$$;
