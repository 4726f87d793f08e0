-- Called by reconcile::sent_after. The next $4 done messages after ($1, $2) that were sent until $3.
-- Locks nothing. It has no filter, so that its cost does not depend on how many rows match.
-- Zero rows: all were read.
SELECT o.aggregate_id, o.id, o.aggregate_type, o.event_type, o.created_at, o.done_at AS "done_at?",
       o.skip_reason IS NOT NULL AS "is_skipped!", o.status = 'processing' AS "is_processing!",
       false AS "is_applied!", o.first_tried_at AS "first_tried_at?", o.queue AS "queue?"
FROM outbox AS o
WHERE o.status = 'done' AND (o.done_at, o.id) > ($1::timestamptz, $2::bigint) AND o.done_at <= $3::timestamptz
ORDER BY o.done_at, o.id
LIMIT $4::bigint
