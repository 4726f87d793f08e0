-- Each installation has roles of its own, unless they are shared on purpose. It rewrites no table.

ALTER TABLE outbox_identity ADD COLUMN role_prefix text;
COMMENT ON COLUMN outbox_identity.role_prefix IS
    'The prefix of the roles that `outbox migrate` has derived. NULL if it was given one, or has set up none';

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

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

-- Roles belong to the whole server. Each set has a dispatcher, so that role stands for the others.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_shared_roles()
RETURNS TABLE (prefix text, is_used_here boolean, other_databases text[]) LANGUAGE sql STABLE
SET search_path FROM CURRENT AS $$
    SELECT left(r.rolname, -length('_dispatcher')),
           EXISTS (SELECT FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS acl
                   WHERE p.oid = 'outbox_raise_horizon'::regproc AND acl.grantee = r.oid),
           used.elsewhere
    FROM pg_roles AS r
    CROSS JOIN LATERAL (
        SELECT ARRAY(SELECT d.datname::text FROM pg_database AS d
                     WHERE d.datname <> current_database()
                       AND d.oid IN (SELECT s.dbid FROM pg_shdepend AS s
                                     WHERE (s.refclassid, s.refobjid, s.deptype) = ('pg_authid'::regclass, r.oid, 'a'))
                     ORDER BY d.datname)) AS used (elsewhere)
    WHERE r.rolname LIKE '%\_dispatcher' AND used.elsewhere <> '{}'
$$;

COMMENT ON FUNCTION outbox_shared_roles IS
    'Internal: the prefixes of the roles that have privileges in other databases of this server';

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_role_prefix, outbox_shared_roles}';
    replaced CONSTANT name[] := '{}';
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

REVOKE ALL ON FUNCTION outbox_role_prefix FROM PUBLIC;

GRANT EXECUTE ON FUNCTION outbox_shared_roles TO PUBLIC;
