-- A wrapper function runs a statement of its own for each row, so all rows but the first would get
-- false. A test may give a function one message twice, which looks the same. So for a test's message, it is an
-- error only while a statement that writes is calling the wrapper. `callers` is outbox_apply's call stack.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_check_wrapper(wanted bigint, callers text) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    problem CONSTANT text := format('message %s was passed to outbox_apply again through a function, '
        'where only the first call is true: call that function once, not for each row', wanted);
BEGIN
    -- Each statement of the call stack is quoted after "SQL", from the innermost outward.
    IF (SELECT o.headers ->> 'outbox:source' FROM outbox AS o WHERE o.id = wanted) IS DISTINCT FROM 'test'
        OR concat(current_query(), regexp_replace(callers, '^.*\moutbox_apply\M', '')) ~*
        ('(^|\nSQL[^"\n]*")(\s|/\*([^*]|\*+[^*/])*\*+/|--[^\n]*\n|(begin|start|set)\M[^;]*;)*'
         || '(with|insert|update|delete|merge)\M')
    THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RAISE WARNING 'outbox: %', problem;
END
$$;

COMMENT ON FUNCTION outbox_apply_check_wrapper IS
    'Internal: fails or warns if one statement passes a message to outbox_apply twice through a function';
