-- Called by inspect::head. The oldest unfinished row of the aggregate $1.
-- Locks nothing.
-- Zero rows: nothing of it is unfinished.
SELECT o.id AS "id!",
       o.status AS "status!",
       o.available_at AS "available_at!"
FROM outbox AS o
WHERE (o.aggregate_id, o.id) > ($1::text, 0::bigint)
  AND (o.aggregate_id, o.id) <= ($1::text, 9223372036854775807::bigint)
  AND o.status IN ('pending', 'processing', 'dead')
ORDER BY o.aggregate_id, o.id
LIMIT 1
