-- Set up the roles. A prefix that is derived gets a suffix if another database of this server has it.
DECLARE
    role_prefix text := {wanted};
BEGIN
IF has_function_privilege('outbox_role_prefix'::regproc, 'EXECUTE') THEN
    role_prefix := outbox_role_prefix(role_prefix, {is_derived}, ARRAY[{logins}]::text[], false);
END IF;

{steps}END;
