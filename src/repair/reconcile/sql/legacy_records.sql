-- Called by reconcile::records_after. The next $3 legacy marks after aggregate $1 and id $2.
-- Locks nothing.
-- Zero rows: all were read.
SELECT c.aggregate_id, '' AS "consumer!", '' AS "aggregate_type!", '' AS "source!",
       c.last_id AS id, NULL::timestamptz AS "recorded_at?"
FROM outbox_consumed AS c
WHERE c.aggregate_id >= $1::text AND (c.aggregate_id > $1 OR c.last_id > $2::bigint)
ORDER BY c.aggregate_id
LIMIT $3::bigint
