-- Called by reconcile::records_after. The next $4 records after aggregate $1, source $2 and id $3.
-- Locks nothing. It has no filter, so that its cost does not depend on other sources.
-- Zero rows: all were read.
SELECT r.aggregate_id, '' AS "consumer!", '' AS "aggregate_type!", r.source,
       coalesce(r.outbox_id, 0) AS "id!", r.received_at AS "recorded_at?"
FROM outbox_received AS r
WHERE (r.aggregate_id, r.source, r.outbox_id) > ($1::text, $2::text, $3::bigint)
ORDER BY r.aggregate_id, r.source, r.outbox_id
LIMIT $4::bigint
