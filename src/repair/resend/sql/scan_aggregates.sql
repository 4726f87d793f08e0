-- Called by resend::scan. Up to 1,000 done messages after aggregate $1 and id $2.
-- Locks nothing.
-- Zero rows: the end was reached.
SELECT o.aggregate_id AS "aggregate_id!", o.id AS "id!"
FROM outbox AS o
WHERE (o.aggregate_id, o.id) > ($1::text, $2::bigint) AND o.status LIKE 'done'
ORDER BY o.aggregate_id, o.id
-- With a constant limit above its estimate, the planner would sort all remaining rows.
LIMIT (SELECT 1000)
