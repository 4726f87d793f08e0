-- Called by inspect::check_other_roles. Who else can write messages or call a SECURITY DEFINER function; $1 are the relations.
-- Locks nothing.
-- Zero rows: only the owner, superusers, this role, the roles of `migrate --roles`, and their members.
--
-- Roles with the same access share a row. What PUBLIC may do is reported as drift.
WITH home AS MATERIALIZED (
    SELECT c.oid, c.relnamespace, c.relowner FROM pg_class AS c WHERE c.oid = 'outbox'::regclass
), granted (role, kind, name, privilege, is_listed, is_dangerous) AS (
    SELECT a.grantee, 'table', c.relname::text, a.privilege_type,
           c.oid = h.oid AND a.privilege_type IN ('INSERT', 'UPDATE', 'DELETE', 'TRUNCATE', 'TRIGGER'),
           c.oid = h.oid AND a.privilege_type IN ('UPDATE', 'DELETE', 'TRUNCATE', 'TRIGGER')
    FROM home AS h
    JOIN pg_class AS c ON c.relnamespace = h.relnamespace AND c.relname = ANY ($1::text[])
    CROSS JOIN LATERAL (
        SELECT c.relacl UNION ALL SELECT t.attacl FROM pg_attribute AS t WHERE t.attrelid = c.oid) AS l (acl)
    CROSS JOIN LATERAL aclexplode(l.acl) AS a
    UNION ALL
    -- The manual tells users to grant these functions to applications. A stable one only reads.
    SELECT a.grantee, 'function', p.proname::text, a.privilege_type, true,
           p.provolatile = 'v' AND p.proname NOT IN (
               'outbox_enqueue', 'outbox_enqueue_or_gate', 'outbox_receive', 'outbox_apply',
               'outbox_deduplicate', 'outbox_consume', 'outbox_receive_event', 'outbox_store',
               'outbox_advance_positions')
    FROM home AS h
    JOIN pg_proc AS p ON p.pronamespace = h.relnamespace AND p.proname LIKE 'outbox\_%' AND p.prosecdef
    CROSS JOIN LATERAL aclexplode(p.proacl) AS a
    WHERE a.grantee <> p.proowner AND NOT has_function_privilege('public', p.oid, 'EXECUTE')
    UNION ALL
    -- Not the role that a hosted service has in place of a superuser, such as rds_superuser.
    SELECT m.member, 'role', 'pg_write_all_data', 'pg_write_all_data', true, true
    FROM pg_auth_members AS m
    WHERE m.roleid = 'pg_write_all_data'::regrole AND pg_get_userbyid(m.member) NOT LIKE '%superuser'
), access AS (
    SELECT r.oid::regrole::text AS role, bool_or(g.is_dangerous) AS is_dangerous,
           array_agg(DISTINCT g.privilege) FILTER (WHERE g.kind = 'table' AND g.is_listed) AS privileges,
           array_agg(DISTINCT g.name) FILTER (WHERE g.kind = 'table') AS relations,
           array_agg(DISTINCT g.name) FILTER (WHERE g.kind = 'function') AS functions,
           bool_or(g.kind = 'role') AS writes_all_data
    FROM granted AS g
    JOIN pg_roles AS r ON r.oid = g.role
    CROSS JOIN home AS h
    WHERE NOT r.rolsuper AND r.rolname <> current_user AND NOT pg_has_role(r.oid, h.relowner, 'USAGE')
      AND coalesce(shobj_description(r.oid, 'pg_authid'), '') NOT LIKE '%outbox: reviewed%'
      -- The roles of `migrate --roles` can have any prefix, but come as a set.
      AND (SELECT count(*) < 5 FROM pg_roles AS sibling
           WHERE sibling.rolname::text = ANY (ARRAY(
               SELECT substring(r.rolname FROM '^(.+_)(?:producer|dispatcher|operator|responder|reader|housekeeper|receiver|handler)$')
                      || unnest(ARRAY['producer', 'dispatcher', 'operator', 'reader', 'housekeeper']))))
    GROUP BY r.oid
    HAVING bool_or(g.is_listed)
)
SELECT string_agg(a.role, ', ' ORDER BY a.role) AS "roles!", a.is_dangerous AS "is_dangerous!",
       coalesce(a.privileges, '{}') AS "privileges!", coalesce(a.relations, '{}') AS "relations!",
       coalesce(a.functions, '{}') AS "functions!", a.writes_all_data AS "writes_all_data!"
FROM access AS a
GROUP BY a.is_dangerous, a.privileges, a.relations, a.functions, a.writes_all_data
ORDER BY 1
