-- Called by reconcile::absent. The next $4 awaited messages of source $1, after aggregate $2 and id $3.
-- Locks nothing.
-- Zero rows: all were read.
SELECT a.aggregate_id, a.outbox_id AS id, a.is_from_topic
FROM outbox_absent AS a
WHERE (a.aggregate_id, a.source, a.outbox_id) > ($2::text, $1::text, $3::bigint)
  AND a.source = $1 AND a.state = 'awaited'
ORDER BY a.aggregate_id, a.source, a.outbox_id
LIMIT $4::bigint
