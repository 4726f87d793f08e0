-- Called by reconcile::listed. The messages $1, in any state.
-- Locks nothing.
-- Zero rows: all were purged.
SELECT o.aggregate_id AS "aggregate_id!", o.id AS "id!", o.aggregate_type AS "aggregate_type!",
       o.event_type AS "event_type!", o.created_at AS "created_at!", o.done_at AS "done_at?",
       o.skip_reason IS NOT NULL AS "is_skipped!", o.status = 'processing' AS "is_processing!",
       false AS "is_applied!", o.first_tried_at AS "first_tried_at?", o.queue AS "queue?"
FROM unnest($1::bigint[]) AS wanted (id)
CROSS JOIN LATERAL (
    SELECT m.aggregate_id, m.id, m.aggregate_type, m.event_type, m.created_at, m.done_at, m.skip_reason,
           m.status, m.first_tried_at, m.queue
    FROM outbox AS m WHERE m.id = wanted.id LIMIT 1) AS o
