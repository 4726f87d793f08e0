-- Called by schema::grant_roles. The role $1, if it is a member of the role $2.
-- Locks nothing.
-- Zero rows: it does not exist, or is not a member.
SELECT r.rolname::text AS "name!"
FROM pg_roles AS r
WHERE r.rolname = $1::text AND pg_has_role(r.oid, $2::text, 'MEMBER')
