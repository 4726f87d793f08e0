-- Called by reconcile::absent. Those of the gates $1 that open by themselves when their aggregate's wait ends.
-- Locks nothing.
-- Zero rows: all of them need an operator.
SELECT gate.id AS "id!"
FROM unnest($1::bigint[]) AS gate (id)
CROSS JOIN LATERAL (SELECT o.aggregate_id, o.error_code FROM outbox AS o WHERE o.id = gate.id LIMIT 1) AS o
WHERE o.error_code IN ('MissingPredecessor', 'LateArrival')
  AND EXISTS (SELECT FROM outbox_wait AS w WHERE w.aggregate_id = o.aggregate_id)
