-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_reject(wanted bigint, problem text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    RAISE EXCEPTION 'message % %', wanted, problem USING ERRCODE = 'object_not_in_prerequisite_state';
END
$$;

COMMENT ON FUNCTION outbox_apply_reject IS
    'Internal: raises the error for a message that must not be applied';
