-- Called by inspect::withheld. The stored cause key of each message of $1, and whether this role may read its text.
-- Locks nothing.
-- A message that is missing from the result was purged.
SELECT o.id AS "id!", o.cause_key, has_table_privilege('outbox_failure_text', 'SELECT') AS "may_read!"
FROM unnest($1::bigint[]) AS wanted (id)
CROSS JOIN LATERAL (SELECT o.id, o.cause_key FROM outbox AS o WHERE o.id = wanted.id LIMIT 1) AS o
