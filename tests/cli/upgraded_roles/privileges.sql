-- The effective privileges of the roles with prefix $1. Trigger functions cannot be called.
WITH role AS (
    SELECT oid, rolname FROM pg_roles WHERE starts_with(rolname, $1) AND NOT rolcanlogin
        -- Only `migrate --roles` creates it.
        AND rolname NOT LIKE '%\_responder'
)
SELECT format('%s: %s %s.%s', r.rolname, privilege, c.relname, a.attname)
FROM role AS r, unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS privilege, pg_class AS c
JOIN pg_attribute AS a ON a.attrelid = c.oid
WHERE c.relnamespace = 'public'::regnamespace
  AND CASE privilege WHEN 'DELETE' THEN has_table_privilege(r.oid, c.oid, privilege)
                     ELSE has_column_privilege(r.oid, c.oid, a.attnum, privilege) END
UNION ALL
SELECT format('%s: EXECUTE %s', r.rolname, p.proname)
FROM role AS r, pg_proc AS p
WHERE p.pronamespace = 'public'::regnamespace
  AND p.prorettype <> 'trigger'::regtype
  AND has_function_privilege(r.oid, p.oid, 'EXECUTE')
