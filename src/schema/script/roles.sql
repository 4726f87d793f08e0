-- Set up the roles. A prefix that is derived gets a suffix if another database of this server has it.
DECLARE
    role_prefix text := {wanted};
BEGIN
IF has_table_privilege('outbox_identity', 'UPDATE') THEN
    role_prefix := outbox_role_prefix(role_prefix, {is_derived}, ARRAY[{logins}]::text[], false);
END IF;

{steps}END;
