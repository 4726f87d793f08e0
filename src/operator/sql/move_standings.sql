-- Called by operator::standings. For each aggregate of $1, in that order: its hold, head, last message and last move.
-- Locks nothing.
-- Zero rows: $1 is empty.
SELECT hold.name IS NOT NULL AS "is_held!", hold.moving_from AS "moving_from?", hold.moved_to AS "moved_to?",
       head.id AS "head_id?", coalesce(head.status = 'dead', false) AS "is_gated!",
       last.id AS "last_id?", last.aggregate_type AS "aggregate_type?", last.created_at AS "written_at?",
       CASE WHEN (last.created_at > move.answered_at) IS NOT TRUE THEN move.moved_to END AS "left_for?",
       EXISTS (SELECT FROM outbox_resend AS r
               WHERE r.state = 'running'
                 AND a.name = (SELECT i.aggregate_id FROM outbox_resend_item AS i
                               WHERE i.resend_id = r.id AND i.result = 'pending' AND i.aggregate_id <> ''
                                 AND i.aggregate_id >= a.name
                               ORDER BY i.aggregate_id LIMIT 1)) AS "is_resent!",
       outbox_aggregate_is_owed(a.name) AS "is_owed!"
FROM unnest($1::text[]) WITH ORDINALITY AS a (name, place)
LEFT JOIN LATERAL (
    SELECT h.name, h.moving_from, h.moved_to
    FROM outbox_hold AS h
    WHERE h.kind = 'aggregate' AND h.name = a.name
    LIMIT 1) AS hold ON true
LEFT JOIN LATERAL (
    SELECT o.id, o.status
    FROM outbox AS o
    WHERE (o.aggregate_id, o.id) > (a.name, 0::bigint)
      AND (o.aggregate_id, o.id) <= (a.name, 9223372036854775807::bigint)
      AND o.status IN ('pending', 'processing', 'dead')
    ORDER BY o.aggregate_id, o.id
    LIMIT 1) AS head ON true
LEFT JOIN LATERAL (
    (SELECT o.id, o.aggregate_type, o.created_at
     FROM outbox AS o
     WHERE (o.aggregate_id, o.id) > (a.name, 0::bigint)
       AND (o.aggregate_id, o.id) <= (a.name, 9223372036854775807::bigint)
       AND o.status IN ('pending', 'processing', 'dead')
     ORDER BY o.aggregate_id DESC, o.id DESC
     LIMIT 1)
    UNION ALL
    (SELECT o.id, o.aggregate_type, o.created_at
     FROM outbox AS o
     WHERE (o.aggregate_id, o.id) > (a.name, 0::bigint)
       AND (o.aggregate_id, o.id) <= (a.name, 9223372036854775807::bigint)
       AND o.status LIKE 'done'
     ORDER BY o.aggregate_id DESC, o.id DESC
     LIMIT 1)
    ORDER BY id DESC
    LIMIT 1) AS last ON true
LEFT JOIN LATERAL (
    SELECT e.answered_at, e.after ->> 'moved_to' AS moved_to
    FROM outbox_audit AS e
    WHERE e.kind = 'aggregate' AND e.name = a.name AND e.after ?| '{moved_to,arrived_from}'
    -- Plain `e.id` could select a scan of the primary key.
    ORDER BY e.id + 0 DESC
    LIMIT 1) AS move ON true
ORDER BY a.place
