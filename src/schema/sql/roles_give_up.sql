-- Called by schema::role_prefix. Adds the prefixes $1 to those that this installation has given up, and returns all.
-- Locks the row of outbox_identity.
-- Never zero rows: always one.
UPDATE outbox_identity
SET former_role_prefixes = ARRAY(SELECT DISTINCT unnest(former_role_prefixes || $1::text[]) ORDER BY 1)
WHERE one
RETURNING former_role_prefixes
