-- Called by reconcile::reported. Up to $3 ids of source $1 that the inbox has, from just below the id $2.
-- Locks nothing. It reads a bounded number of records, whatever their source.
-- Zero rows: it has none nearby.
--
-- The index sorts ids as text, which differs only between ids of unequal length.
SELECT r.outbox_id AS "id!"
FROM (SELECT n.source, n.outbox_id FROM outbox_received AS n
      WHERE n.producer_id < $2::bigint::text
      ORDER BY n.producer_id DESC
      LIMIT 20000) AS r
WHERE r.source = $1::text AND r.outbox_id < $2
LIMIT $3::bigint
