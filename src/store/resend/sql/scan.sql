-- Called by Store::scan_done. Up to 1,000 done messages after ($1, $2).
-- Locks nothing.
-- Zero rows: the end was reached.
SELECT o.id AS "id!", o.aggregate_id AS "aggregate_id!", o.aggregate_type AS "aggregate_type!",
       o.event_type AS "event_type!", o.created_at AS "created_at!"
FROM outbox AS o
WHERE (o.aggregate_id, o.id) > ($1::text, $2::bigint) AND o.status LIKE 'done'
ORDER BY o.aggregate_id, o.id
-- With a constant limit above its estimate, the planner would sort all remaining rows.
LIMIT (SELECT 1000)
