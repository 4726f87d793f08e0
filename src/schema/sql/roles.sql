-- Called by schema::grant_roles. Who asks, who owns the outbox, and which of the roles $1 are not there.
-- Locks nothing.
-- Never zero rows on a migrated database: always one.
SELECT current_user::text AS "role!",
       pg_get_userbyid(c.relowner)::text AS "owner!",
       pg_has_role(c.relowner, 'USAGE') AS "is_owner!",
       ARRAY(SELECT wanted.name
             FROM unnest($1::text[]) WITH ORDINALITY AS wanted (name, place)
             WHERE NOT EXISTS (SELECT FROM pg_roles AS r WHERE r.rolname = wanted.name)
             ORDER BY wanted.place) AS "missing!"
FROM pg_class AS c
WHERE c.oid = 'outbox'::regclass
