-- Called by dispatcher::claim. The position of the $3th due row behind the position ($1, $2).
-- Locks nothing.
-- Zero rows: there are fewer.
SELECT o.available_at AS "at!", o.id AS "id!"
FROM outbox AS o
WHERE o.status = 'pending'
  AND NOT o.parked
  AND o.available_at <= now()
  AND (o.available_at, o.id) > ($1::timestamptz, $2::bigint)
ORDER BY o.available_at, o.id
OFFSET $3::bigint - 1
LIMIT 1
