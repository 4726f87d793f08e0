-- Called by inspect::unsent_unordered. The aggregate ids of up to 3 unsent, unordered messages of the keys $1.
-- Locks nothing.
-- Zero rows: they have none.
--
-- See unordered.sql for those ids.
SELECT m.aggregate_id AS "aggregate_id!"
FROM unnest($1::text[]) AS wanted (key)
CROSS JOIN LATERAL (
    SELECT o.id, o.aggregate_id
    FROM outbox AS o
    WHERE o.aggregate_id > wanted.key || '#' AND o.aggregate_id < wanted.key || '#:'
      AND o.status IN ('pending', 'processing', 'dead')
    ORDER BY o.aggregate_id, o.id
    LIMIT 10) AS m
WHERE m.aggregate_id = wanted.key || '#' || m.id
   OR m.aggregate_id = wanted.key || '#' || (SELECT r.outbox_id FROM outbox_received AS r WHERE r.message_id = m.id)
LIMIT 3
