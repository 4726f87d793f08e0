-- Called by schema::role_prefix. Chooses the prefix from $1, which is derived if $2, for the logins $3. With $4, it takes no shared one.
-- Locks the row of outbox_identity if the prefix changes.
-- Never zero rows: always one.
SELECT outbox_role_prefix($1::text, $2::boolean, $3::text[], $4::boolean) AS "prefix!"
