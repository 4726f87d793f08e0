-- A login with the roles of one database has them in every other that uses them. So a prefix that nobody has
-- chosen is used only if no other database has it, and otherwise gets a suffix. Roles that are shared already
-- stay, since logins depend on them, unless that would give them to one of `logins`, or `separates` is true.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_role_prefix(wanted text, is_derived boolean, logins text[], separates boolean)
RETURNS text LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
DECLARE
    -- With the suffix, it has no more than the 50 characters of any prefix.
    stem CONSTANT text := left(wanted, 43);
    stored CONSTANT text := (SELECT i.role_prefix FROM outbox_identity AS i);
    candidate text := CASE WHEN is_derived AND stored ~ ('^' || stem || '_[0-9a-f]{6}$') THEN stored ELSE wanted END;
    is_used_here boolean;
BEGIN
    WHILE is_derived LOOP
        SELECT s.is_used_here INTO is_used_here FROM outbox_shared_roles() AS s WHERE s.prefix = candidate;
        EXIT WHEN NOT FOUND;
        EXIT WHEN is_used_here AND NOT separates AND NOT EXISTS (
            SELECT FROM pg_roles AS login
            WHERE login.rolname = ANY (logins) AND NOT EXISTS (
                SELECT FROM pg_roles AS r
                WHERE r.rolname ~ ('^' || candidate || '_[a-z]+$') AND pg_has_role(login.oid, r.oid, 'USAGE')));
        candidate := stem || '_' || left(md5(candidate || '/' || current_database()), 6);
    END LOOP;

    IF stored IS DISTINCT FROM (CASE WHEN is_derived THEN candidate END) THEN
        UPDATE outbox_identity SET role_prefix = CASE WHEN is_derived THEN candidate END WHERE one;
    END IF;
    RETURN candidate;
END
$$;

COMMENT ON FUNCTION outbox_role_prefix IS
    'For `outbox migrate`: chooses the prefix of this installation''s roles, and stores one that is derived';
