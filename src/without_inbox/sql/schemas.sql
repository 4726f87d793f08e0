-- Called by without_inbox::late_checks. The schemas of consumers in which this role can count late messages.
-- Locks nothing.
-- Zero rows: there are none.
SELECT n.nspname::text AS "schema!"
FROM pg_proc AS p
JOIN pg_namespace AS n ON n.oid = p.pronamespace
WHERE p.proname = 'outbox_late_count' AND p.pronargs = 0
  AND p.prosecdef -- never run another role's code with the privileges of this one
  AND has_schema_privilege(n.oid, 'USAGE')
ORDER BY 1
