-- Called by inspect::show and inspect::history. The rows with the ids $1 by rising id, without their contents; the head that each waits behind, if any, and the hold of its aggregate or its type, if any.
-- Locks nothing.
-- A row that is missing from the answer was never there, or it was purged.
SELECT o.id AS "id!",
       o.aggregate_type AS "aggregate_type!",
       o.aggregate_id AS "aggregate_id!",
       o.event_type AS "event_type!",
       o.created_at AS "created_at!",
       o.status AS "status!",
       o.available_at AS "available_at!",
       o.attempts AS "attempts!",
       o.first_tried_at,
       o.lease_owner,
       o.lease_until,
       o.lease_version AS "lease_version!",
       o.last_error,
       o.error_code,
       o.died_at,
       o.done_at,
       o.skip_reason,
       o.broker_message_id,
       o.broker_sequence,
       o.queue,
       head.id AS "head_id?",
       head.status AS "head_status?",
       head.available_at AS "head_available_at?",
       hold.kind AS "hold_kind?",
       hold.reason AS "hold_reason?",
       hold.held_by AS "hold_by?",
       hold.held_at AS "hold_at?"
FROM outbox AS o
LEFT JOIN LATERAL (
    SELECT prev.id, prev.status, prev.available_at
    FROM outbox AS prev
    WHERE (prev.aggregate_id, prev.id) >= (o.aggregate_id, 0::bigint)
      AND (prev.aggregate_id, prev.id) < (o.aggregate_id, o.id)
      AND prev.status IN ('pending', 'processing', 'dead')
      AND o.status IN ('pending', 'processing', 'dead')
    ORDER BY prev.aggregate_id, prev.id
    LIMIT 1
) AS head ON true
LEFT JOIN LATERAL (
    SELECT h.kind, h.reason, h.held_by, h.held_at
    FROM outbox_hold AS h
    WHERE (h.kind, h.name) IN (('aggregate', o.aggregate_id), ('aggregate_type', o.aggregate_type COLLATE "C"))
      AND o.status IN ('pending', 'processing', 'dead')
    ORDER BY h.kind
    LIMIT 1
) AS hold ON true
WHERE o.id = ANY ($1::bigint[])
ORDER BY o.id
