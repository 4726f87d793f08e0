-- Called by inspect::move_holds. Counts the holds of moves, and those under which a message waits.
-- Locks nothing.
-- Never zero rows: always one.
SELECT count(*) AS "total!", count(head.id) AS "waiting!"
FROM outbox_hold AS h
LEFT JOIN LATERAL (
    SELECT o.id
    FROM outbox AS o
    WHERE (o.aggregate_id, o.id) > (h.name, 0::bigint)
      AND (o.aggregate_id, o.id) <= (h.name, 9223372036854775807::bigint)
      AND o.status IN ('pending', 'processing', 'dead')
    ORDER BY o.aggregate_id, o.id
    LIMIT 1) AS head ON true
WHERE coalesce(h.moving_from, h.moved_to) IS NOT NULL
