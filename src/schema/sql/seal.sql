-- Called by schema::seal. The seal for the script $1 and the catalog as it is now, and that on the table $2.
-- Locks nothing.
-- Never zero rows: always one.
WITH here AS MATERIALIZED (
    SELECT n.oid, n.nspname, n.nspacl FROM pg_namespace AS n
    WHERE n.oid = (SELECT c.relnamespace FROM pg_class AS c WHERE c.oid = to_regclass($2::text))
), relation AS MATERIALIZED (
    SELECT c.oid, c.relname, c.relowner, c.relacl FROM pg_class AS c
    WHERE c.relnamespace = (SELECT oid FROM here) AND starts_with(c.relname, 'outbox')
), fact (line) AS (
    SELECT $1::text
    UNION ALL
    SELECT (current_schema(), h.nspname, h.nspacl)::text FROM here AS h
    UNION ALL
    SELECT (r.rolsuper OR r.rolcreaterole)::text FROM pg_roles AS r WHERE r.rolname = current_user
    UNION ALL
    SELECT (r.relname, r.relowner::regrole, r.relacl,
            ARRAY(SELECT (a.attname, a.attacl) FROM pg_attribute AS a WHERE a.attrelid = r.oid ORDER BY a.attnum),
            ARRAY(SELECT t.tgname FROM pg_trigger AS t WHERE t.tgrelid = r.oid ORDER BY t.tgname))::text
    FROM relation AS r
    UNION ALL
    SELECT (pg_get_functiondef(p.oid), p.proowner::regrole, p.proacl)::text FROM pg_proc AS p
    WHERE p.pronamespace = (SELECT oid FROM here) AND starts_with(p.proname, 'outbox') AND p.prokind = 'f'
)
SELECT 'outbox migrate: '
           || encode(sha256(convert_to(string_agg(f.line, '' ORDER BY f.line COLLATE "C"), 'UTF8')), 'hex') AS "current!",
       obj_description(to_regclass($2::text), 'pg_class') AS stored
FROM fact AS f
