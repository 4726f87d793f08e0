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
