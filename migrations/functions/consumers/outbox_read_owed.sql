-- A login with pg_read_all_data, or with grants on the tables, has no privilege on any function. So this
-- one checks for itself that its caller may read the status of messages.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_read_owed(ids bigint[]) RETURNS TABLE (message_id bigint, inbox text)
LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
DECLARE
    -- Here, current_user is the function's owner.
    caller CONSTANT name := coalesce(nullif(current_setting('role'), 'none'), session_user);
BEGIN
    IF NOT has_column_privilege(caller, 'outbox', 'status', 'SELECT') THEN
        RAISE EXCEPTION 'permission denied for table outbox' USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN QUERY SELECT * FROM outbox_owed(ids);
END
$$;

COMMENT ON FUNCTION outbox_read_owed IS 'Internal: outbox_owed, for every role that may read the status of messages';
