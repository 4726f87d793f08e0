-- Called by resend::scan_done. Up to 1,000 done messages after ($1, $2).
-- Locks nothing.
-- Zero rows: the end was reached.
SELECT o.id AS "id!", o.aggregate_id AS "aggregate_id!", o.aggregate_type AS "aggregate_type!",
       o.event_type AS "event_type!", o.created_at AS "created_at!",
       -- An outbox has no records: its consumers applied a message soon after it was sent.
       coalesce((SELECT a.applied_at FROM outbox_applied AS a WHERE a.message_id = o.id), o.done_at) AS "applied_at!",
       -- In an inbox, the suffix of an unordered message is its producer's id.
       CASE WHEN NOT o.ordered
              OR split_part(o.aggregate_id, '#', -1) = split_part(o.headers ->> 'outbox:id', '-conflict-', 1)
            THEN regexp_replace(o.aggregate_id, '#[0-9]+$', '') ELSE o.aggregate_id END AS "key!"
FROM outbox AS o
WHERE (o.aggregate_id, o.id) > ($1::text, $2::bigint) AND o.status LIKE 'done'
ORDER BY o.aggregate_id, o.id
-- With a constant limit above its estimate, the planner would sort all remaining rows.
LIMIT (SELECT 1000)
