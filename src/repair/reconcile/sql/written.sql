-- Called by reconcile::written_after. The next $3 messages after aggregate $1 and id $2, in any state.
-- Locks nothing. It has no filter, so that its cost does not depend on how many rows match.
-- Zero rows: all were read.
SELECT m.aggregate_id AS "aggregate_id!", m.id AS "id!", m.aggregate_type AS "aggregate_type!",
       m.event_type AS "event_type!", m.created_at AS "created_at!", m.done_at AS "done_at?",
       m.is_skipped AS "is_skipped!", m.is_processing AS "is_processing!", false AS "is_applied!",
       m.first_tried_at AS "first_tried_at?", m.queue AS "queue?"
FROM ((SELECT o.aggregate_id, o.id, o.aggregate_type, o.event_type, o.created_at, o.done_at,
              o.skip_reason IS NOT NULL AS is_skipped, false AS is_processing, o.first_tried_at, o.queue
       FROM outbox AS o
       WHERE (o.aggregate_id, o.id) > ($1::text, $2::bigint) AND o.status LIKE 'done'
       ORDER BY o.aggregate_id, o.id
       LIMIT $3::bigint)
      UNION ALL
      (SELECT o.aggregate_id, o.id, o.aggregate_type, o.event_type, o.created_at, NULL, false,
              o.status = 'processing', o.first_tried_at, NULL
       FROM outbox AS o
       WHERE (o.aggregate_id, o.id) > ($1, $2) AND o.status IN ('pending', 'processing', 'dead')
       ORDER BY o.aggregate_id, o.id
       LIMIT $3)) AS m
ORDER BY m.aggregate_id, m.id
LIMIT $3
