-- Called by schema::role_prefix. The statements that take this installation from the roles $1, and those roles from the logins $2.
-- Locks nothing.
-- Never zero rows: always one. NULL: there is nothing to revoke.
WITH former AS MATERIALIZED (
    SELECT r.oid FROM pg_roles AS r WHERE r.rolname = ANY ($1::text[])
), home AS MATERIALIZED (
    SELECT c.relnamespace AS oid FROM pg_class AS c WHERE c.oid = 'outbox'::regclass
), objects (name) AS (
    SELECT format('%s %s', CASE c.relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END, c.oid::regclass)
    FROM pg_class AS c JOIN home ON home.oid = c.relnamespace
    WHERE c.relkind IN ('r', 'v', 'S') AND c.relname LIKE 'outbox%' AND pg_has_role(c.relowner, 'USAGE')
    UNION ALL
    SELECT format('FUNCTION %s', p.oid::regprocedure)
    FROM pg_proc AS p JOIN home ON home.oid = p.pronamespace
    WHERE p.proname LIKE 'outbox\_%' AND pg_has_role(p.proowner, 'USAGE')
    UNION ALL
    SELECT format('SCHEMA %s', home.oid::regnamespace) FROM home
)
SELECT (SELECT string_agg(format('REVOKE ALL ON %s FROM %s', o.name, f.oid::regrole), '; ')
        FROM objects AS o CROSS JOIN former AS f) AS privileges,
       (SELECT string_agg(DISTINCT format('REVOKE %s FROM %I', m.roleid::regrole, login.rolname), '; ')
        FROM pg_auth_members AS m
        JOIN former AS f ON f.oid = m.roleid
        JOIN pg_roles AS login ON login.oid = m.member
        WHERE login.rolname = ANY ($2::text[])) AS memberships
