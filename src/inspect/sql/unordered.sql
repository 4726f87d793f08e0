-- Called by inspect::unordered. The newest $2 unordered messages that were written for the key $1.
-- Locks nothing.
-- Zero rows: there are none, or they were purged.
--
-- Their aggregate ids are KEY#ID, and ':' follows the digits. In an inbox, ID is the producer's.
SELECT m.id AS "id!"
FROM ((SELECT o.id, o.aggregate_id
       FROM outbox AS o
       WHERE o.aggregate_id > $1::text || '#' AND o.aggregate_id < $1::text || '#:'
         AND o.status IN ('pending', 'processing', 'dead')
       ORDER BY o.aggregate_id DESC, o.id DESC
       LIMIT $2::bigint)
      UNION ALL
      (SELECT o.id, o.aggregate_id
       FROM outbox AS o
       WHERE o.aggregate_id > $1::text || '#' AND o.aggregate_id < $1::text || '#:'
         AND o.status LIKE 'done'
       ORDER BY o.aggregate_id DESC, o.id DESC
       LIMIT $2::bigint)) AS m
WHERE m.aggregate_id = $1::text || '#' || m.id
   OR m.aggregate_id = $1::text || '#' || (SELECT r.outbox_id FROM outbox_received AS r WHERE r.message_id = m.id)
ORDER BY m.id DESC
LIMIT $2::bigint
