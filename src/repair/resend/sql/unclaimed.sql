-- Called by ResendLease::unclaimed. Those of the copies $1 that wait only for a dispatcher's capacity.
-- Locks nothing.
-- Zero rows: they are claimed, or behind a gate, hold or backoff; or no dispatcher is running.
SELECT own.id AS "id!"
FROM unnest($1::bigint[]) AS m (id)
CROSS JOIN LATERAL (SELECT * FROM outbox AS o WHERE o.id = m.id LIMIT 1) AS own
WHERE EXISTS (SELECT FROM outbox_destination AS d WHERE d.routes_until > now())
  AND own.status = 'pending'
  AND (SELECT h.status <> 'dead' AND h.available_at <= now() FROM outbox AS h
       WHERE (h.aggregate_id, h.id) > (own.aggregate_id, 0::bigint)
         AND (h.aggregate_id, h.id) <= (own.aggregate_id, own.id)
         AND h.status IN ('pending', 'processing', 'dead')
       ORDER BY h.aggregate_id, h.id LIMIT 1)
  AND NOT EXISTS (
      SELECT FROM (VALUES ('aggregate', own.aggregate_id),
                          ('aggregate_type', own.aggregate_type)) AS its (kind, name)
      CROSS JOIN LATERAL (SELECT FROM outbox_hold AS h
                          WHERE h.kind = its.kind AND h.name = its.name COLLATE "C" LIMIT 1) AS hold)
