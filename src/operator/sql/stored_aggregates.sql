-- Called by operator::stored_aggregates. Those of the ids $1 that messages have, or unordered messages as their key.
-- Locks nothing.
-- Zero rows: there are no such messages, or they were purged.
--
-- The ids of unordered messages are KEY#ID. Only the first ten from KEY#0 on are looked at: with a
-- filter below the LIMIT, the planner may read and sort a whole aggregate.
SELECT DISTINCT wanted.name AS "name!"
FROM unnest($1::text[]) AS wanted (name)
CROSS JOIN LATERAL (VALUES (wanted.name), (wanted.name || '#0')) AS start (name)
CROSS JOIN LATERAL (
    (SELECT o.aggregate_id, o.id
     FROM outbox AS o
     WHERE o.aggregate_id >= start.name AND o.status IN ('pending', 'processing', 'dead')
     ORDER BY o.aggregate_id, o.id
     LIMIT 10)
    UNION ALL
    (SELECT o.aggregate_id, o.id
     FROM outbox AS o
     WHERE o.aggregate_id >= start.name AND o.status LIKE 'done'
     ORDER BY o.aggregate_id, o.id
     LIMIT 10)
) AS near
WHERE near.aggregate_id IN (wanted.name, wanted.name || '#' || near.id)
   OR near.aggregate_id = wanted.name || '#'
       || (SELECT r.outbox_id FROM outbox_received AS r WHERE r.message_id = near.id)
