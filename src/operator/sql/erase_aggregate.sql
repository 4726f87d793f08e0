-- Called by operator::ids_of_aggregate. The ids of the aggregate $1 and of its unordered messages.
-- Locks nothing.
-- Zero rows: it has no message, and no audit entry of one.
--
-- An unordered message has the aggregate id `key#id`, and ':' follows the digits. The audit log adds
-- purged messages, whose error texts it still has, and so do the records of an inbox.
WITH span (first, last) AS MATERIALIZED (
    VALUES ($1::text, $1::text), ($1::text || '#0', $1::text || '#:')
)
SELECT DISTINCT m.id AS "id!"
FROM span AS s
CROSS JOIN LATERAL (
    (SELECT o.aggregate_id, o.id, o.ordered
     FROM outbox AS o
     WHERE o.aggregate_id BETWEEN s.first AND s.last AND o.status LIKE 'done'
     ORDER BY o.aggregate_id, o.id)
    UNION ALL
    (SELECT o.aggregate_id, o.id, o.ordered
     FROM outbox AS o
     WHERE o.aggregate_id BETWEEN s.first AND s.last AND o.status IN ('pending', 'processing', 'dead')
     ORDER BY o.aggregate_id, o.id)
    UNION ALL
    (SELECT a.aggregate_id, entry.id, false
     FROM outbox_audit AS a
     CROSS JOIN LATERAL (
         SELECT CASE WHEN a.name ~ '^[0-9]{1,18}$' THEN a.name::bigint END AS id) AS entry
     WHERE a.aggregate_id BETWEEN s.first AND s.last AND a.kind = 'message' AND entry.id IS NOT NULL
       AND (SELECT o.id FROM outbox AS o WHERE o.id = entry.id) IS NULL
       AND (SELECT r.message_id FROM outbox_reordered AS r WHERE r.former_id = entry.id) IS NULL
     ORDER BY a.aggregate_id, a.id)
    UNION ALL
    (SELECT $1::text, r.message_id, true
     FROM outbox_received AS r
     WHERE r.aggregate_id BETWEEN s.first AND s.last
       AND r.aggregate_id IN ($1::text, $1::text || '#' || r.outbox_id))
) AS m
WHERE m.aggregate_id = $1::text OR NOT m.ordered AND m.aggregate_id = $1::text || '#' || m.id
