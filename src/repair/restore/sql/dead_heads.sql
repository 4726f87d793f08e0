-- Called by restore::gates. The head of each of the aggregates $1, if it is dead.
-- Locks nothing.
-- Zero rows: none of them has a gate at its head.
SELECT a.id AS "aggregate_id!", head.id
FROM unnest($1::text[]) AS a (id)
CROSS JOIN LATERAL (
    SELECT o.id, o.status FROM outbox AS o
    WHERE (o.aggregate_id, o.id) > (a.id, 0::bigint) AND (o.aggregate_id, o.id) <= (a.id, 9223372036854775807::bigint)
      AND o.status IN ('pending', 'processing', 'dead')
    ORDER BY o.aggregate_id, o.id
    LIMIT 1) AS head
WHERE head.status = 'dead'
ORDER BY head.id
