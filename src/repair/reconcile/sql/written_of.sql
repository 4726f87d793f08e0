-- Called by reconcile::written_of. The first $3 messages of the aggregates $1, each after its id in $2, in any state.
-- Locks nothing. It reads only those aggregates, and returns them in the order of $1.
-- Zero rows: all of theirs were read, or purged.
--
-- With `=` for BETWEEN, the planner may scan the primary key. With a second row comparison, it expects so many
-- rows that it scans the table for each aggregate.
SELECT o.aggregate_id AS "aggregate_id!", o.id AS "id!", o.aggregate_type AS "aggregate_type!",
       o.event_type AS "event_type!", o.created_at AS "created_at!", o.done_at AS "done_at?",
       o.is_skipped AS "is_skipped!", o.is_processing AS "is_processing!",
       false AS "is_applied!", o.first_tried_at AS "first_tried_at?", o.queue AS "queue?"
FROM unnest($1::text[], $2::bigint[]) WITH ORDINALITY AS wanted (aggregate_id, after_id, place)
CROSS JOIN LATERAL (
    (SELECT m.aggregate_id, m.id, m.aggregate_type, m.event_type, m.created_at, m.done_at,
            m.skip_reason IS NOT NULL AS is_skipped, false AS is_processing, m.first_tried_at, m.queue
     FROM outbox AS m
     WHERE (m.aggregate_id, m.id) > (wanted.aggregate_id, wanted.after_id)
       AND m.aggregate_id BETWEEN wanted.aggregate_id AND wanted.aggregate_id
       AND m.status LIKE 'done'
     ORDER BY m.aggregate_id, m.id
     LIMIT $3::bigint)
    UNION ALL
    (SELECT m.aggregate_id, m.id, m.aggregate_type, m.event_type, m.created_at, NULL,
            false, m.status = 'processing', m.first_tried_at, NULL
     FROM outbox AS m
     WHERE (m.aggregate_id, m.id) > (wanted.aggregate_id, wanted.after_id)
       AND m.aggregate_id BETWEEN wanted.aggregate_id AND wanted.aggregate_id
       AND m.status IN ('pending', 'processing', 'dead')
     ORDER BY m.aggregate_id, m.id
     LIMIT $3)) AS o
ORDER BY wanted.place, o.id
LIMIT $3
