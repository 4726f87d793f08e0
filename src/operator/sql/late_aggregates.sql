-- Called by operator::reorder. The next $2 aggregates after $1 that have an unfinished message which arrived late.
-- Locks nothing.
-- Zero rows: there are no more.
--
-- A retry keeps the error, so this also finds a message that was admitted and still waits.
SELECT DISTINCT o.aggregate_id AS "aggregate_id!"
FROM outbox AS o
WHERE o.aggregate_id > $1::text
  AND o.status IN ('pending', 'processing', 'dead')
  AND o.last_error LIKE '%LateArrival:%'
ORDER BY o.aggregate_id
LIMIT $2::bigint
