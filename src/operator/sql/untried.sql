-- Called by operator::recover. How many messages with ids below $1 wait and were never tried, the first and the last of them.
-- Locks nothing.
-- Never zero rows: always one, without ids if there are none.
SELECT count(*) AS "messages!",
       min(o.id) AS first_id,
       max(o.id) AS last_id
FROM outbox AS o
WHERE o.status = 'pending'
  AND o.first_tried_at IS NULL
  AND o.id < $1::bigint
