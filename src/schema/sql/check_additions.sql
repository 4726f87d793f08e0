-- Called by schema::drift. What affects the relations $1 and is not among the titles $2 of schema.sql.
-- Locks a table that has a policy in ACCESS SHARE mode.
-- Zero rows: nothing was added that matters.
WITH relation AS MATERIALIZED (
    SELECT c.oid, t.name, c.relnamespace, c.relowner, c.relrowsecurity, c.relacl
    FROM unnest($1::text[]) AS t (name)
    JOIN pg_class AS c ON c.oid = to_regclass(t.name)
), routine AS MATERIALIZED (
    SELECT p.oid, format('%s(%s)', p.proname, oidvectortypes(p.proargtypes)) AS name, p.prosecdef,
           p.proowner, r.relowner
    FROM relation AS r
    JOIN pg_proc AS p ON p.pronamespace = r.relnamespace
    WHERE r.name = 'outbox' AND p.proname LIKE 'outbox%'
      AND 'function ' || p.proname IN (SELECT split_part(t, '(', 1) FROM unnest($2::text[]) AS t)
), reviewable (kind, name, comment, severity, effect, remedy) AS (
    -- Bits of tgtype: 1 FOR EACH ROW, 2 BEFORE, 64 INSTEAD OF.
    SELECT 'trigger', format('%I on %s', t.tgname, r.name), obj_description(t.oid, 'pg_trigger'),
           CASE WHEN t.tgtype & 1 <> 0 AND t.tgtype & 66 <> 0 THEN 'broken' ELSE 'review' END,
           'can discard or change rows', format('DROP TRIGGER %I ON %s', t.tgname, r.name)
    FROM relation AS r
    JOIN pg_trigger AS t ON t.tgrelid = r.oid AND NOT t.tgisinternal AND t.tgenabled IN ('O', 'A')
    -- This one is ours, but its definition depends on the chosen aggregate types.
    WHERE (t.tgname, t.tgfoid) IS DISTINCT FROM ('outbox_require_apply_for', to_regproc('outbox_require_apply')::oid)
    UNION ALL
    SELECT 'rule', format('%I on %s', w.rulename, r.name), obj_description(w.oid, 'pg_rewrite'),
           'broken', 'rewrites statements', format('DROP RULE %I ON %s', w.rulename, r.name)
    FROM relation AS r
    JOIN pg_rewrite AS w ON w.ev_class = r.oid AND w.ev_type <> '1' AND w.ev_enabled IN ('O', 'A')
    UNION ALL
    SELECT 'constraint', format('%I on %s', c.conname, c.conrelid::regclass),
           obj_description(c.oid, 'pg_constraint'),
           CASE WHEN k.cascades THEN 'broken' ELSE 'review' END,
           CASE WHEN k.cascades THEN 'deletes or changes rows by cascade' ELSE 'can reject writes' END,
           format('ALTER TABLE %s DROP CONSTRAINT %I', c.conrelid::regclass, c.conname)
    FROM relation AS r
    JOIN pg_constraint AS c
      ON c.conrelid = r.oid OR c.confrelid = r.oid AND c.confdeltype IN ('a', 'r')
    CROSS JOIN LATERAL (
        SELECT c.conrelid = r.oid AND 'c' IN (c.confdeltype, c.confupdtype) AS cascades) AS k
    WHERE c.contype NOT IN ('n', 't')
    UNION ALL
    SELECT 'index', x.indexrelid::regclass::text, obj_description(x.indexrelid, 'pg_class'),
           'review', 'can reject writes', format('DROP INDEX CONCURRENTLY %s', x.indexrelid::regclass)
    FROM relation AS r
    JOIN pg_index AS x ON x.indrelid = r.oid AND x.indisunique
    WHERE format('index %s on %s', x.indexrelid::regclass, r.name) <> ALL ($2)
      AND NOT EXISTS (
          SELECT FROM pg_constraint AS k WHERE (k.conrelid, k.conindid) = (r.oid, x.indexrelid))
    UNION ALL
    SELECT 'function', f.name, obj_description(f.oid, 'pg_proc'), 'review',
           'can be called in place of the original', 'DROP FUNCTION ' || f.name
    FROM routine AS f
), addition (severity, fault, remedy) AS (
    SELECT a.severity, format('%s %s was added and %s', a.kind, a.name, a.effect),
           format('%s; or, if it is harmless, COMMENT ON %s %s IS ''outbox: reviewed''',
                  a.remedy, upper(a.kind), a.name)
    FROM reviewable AS a
    WHERE a.kind || ' ' || a.name <> ALL ($2) AND coalesce(a.comment, '') NOT LIKE '%outbox: reviewed%'
    UNION ALL
    -- A dispatcher that sees no message reports success, and one that sees no hold ignores holds.
    SELECT CASE WHEN NOT row_security_active(r.oid) THEN 'review'
                WHEN p.policies = 0 AND r.name IN ('outbox', 'outbox_hold') THEN 'fatal'
                WHEN p.policies = 0 OR has_any_column_privilege(r.oid, 'UPDATE') THEN 'broken'
                ELSE 'review' END,
           format('row level security on %s can hide rows from %s', r.name,
                  CASE WHEN row_security_active(r.oid) THEN 'this role' ELSE 'other roles' END),
           format('ALTER TABLE %s DISABLE ROW LEVEL SECURITY; or give each role a policy '
                  'FOR ALL USING (true), and check with its credentials', r.name)
    FROM relation AS r
    CROSS JOIN LATERAL (
        SELECT count(*) AS policies,
               bool_and(p.polpermissive)
                   AND bool_or(p.polcmd = '*' AND pg_get_expr(p.polqual, r.oid) = 'true') AS sees_all
        FROM pg_policy AS p
        WHERE p.polrelid = r.oid
          AND EXISTS (SELECT FROM unnest(p.polroles) AS g (role)
                      WHERE g.role = 0 OR pg_has_role(g.role, 'USAGE'))) AS p
    WHERE r.relrowsecurity AND p.sees_all IS NOT TRUE AND has_any_column_privilege(r.oid, 'SELECT')
    UNION ALL
    SELECT 'broken',
           format('table %s inherits from %s, whose keys and triggers do not cover its rows',
                  i.inhrelid::regclass, i.inhparent::regclass),
           format('move unsent messages into outbox, then ALTER TABLE %s NO INHERIT %s',
                  i.inhrelid::regclass, i.inhparent::regclass)
    FROM relation AS r
    JOIN pg_inherits AS i ON r.oid IN (i.inhrelid, i.inhparent)
    JOIN pg_class AS c ON c.oid = i.inhrelid AND NOT c.relispartition
    UNION ALL
    SELECT 'review',
           format('every role has %s on %s', string_agg(a.privilege_type, ', '), r.name),
           format('REVOKE %s ON %s FROM PUBLIC', string_agg(a.privilege_type, ', '), r.name)
    FROM relation AS r
    CROSS JOIN LATERAL aclexplode(r.relacl) AS a
    WHERE a.grantee = 0 AND format('grant %s on %s', a.privilege_type, r.name) <> ALL ($2)
    GROUP BY r.name
    UNION ALL
    SELECT 'broken',
           format('function %s runs as %s, who may not write to the outbox', f.name, f.proowner::regrole),
           format('ALTER FUNCTION %s OWNER TO %s', f.name, f.relowner::regrole)
    FROM routine AS f
    WHERE f.prosecdef AND NOT has_any_column_privilege(f.proowner, to_regclass('outbox'), 'INSERT')
    UNION ALL
    -- A replication tool may need the setting for its own role.
    SELECT CASE s.setrole WHEN 0 THEN 'broken' ELSE 'review' END,
           format('session_replication_role = replica disables triggers for role %s', g.role),
           format('ALTER ROLE %s%s RESET session_replication_role', g.role,
                  ' IN DATABASE ' || quote_ident(d.datname))
    FROM pg_db_role_setting AS s
    LEFT JOIN pg_database AS d ON d.oid = s.setdatabase
    CROSS JOIN LATERAL (SELECT coalesce(nullif(s.setrole, 0)::regrole::text, 'ALL') AS role) AS g
    WHERE 'session_replication_role=replica' ILIKE ANY (s.setconfig)
      AND (s.setdatabase = 0 OR d.datname = current_database())
    UNION ALL
    SELECT 'broken', 'session_replication_role = replica disables triggers on this connection',
           'reset it in the server, database, role or URL that sets it'
    WHERE current_setting('session_replication_role') = 'replica'
)
SELECT a.severity AS "severity!", a.fault AS "fault!", a.remedy AS "remedy!"
FROM addition AS a
ORDER BY a.fault COLLATE "C"
