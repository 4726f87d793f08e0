-- Called by schema::role_prefix. The roles that have privileges here and in other databases, unless that was asked for.
-- Locks nothing.
-- Zero rows: there are none; the usual case.
SELECT s.prefix AS "prefix!", s.other_databases AS "other_databases!"
FROM outbox_shared_roles() AS s
WHERE s.is_used_here AND EXISTS (SELECT FROM outbox_identity AS i WHERE i.role_prefix IS NOT NULL)
ORDER BY s.prefix
