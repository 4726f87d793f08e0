-- Called by registry::real_destinations. Where dispatchers have sent, except `outbox dev` ($1) and `--to` ($2, and names that start with $3).
-- Locks nothing.
-- Zero rows: nothing has been delivered for real.
SELECT d.name
FROM outbox_destination AS d
WHERE d.kind = 'queue'
  AND d.reported_by <> $1::text
  AND d.name <> $2::text
  AND NOT starts_with(d.name, $3::text)
ORDER BY d.name
LIMIT 100
