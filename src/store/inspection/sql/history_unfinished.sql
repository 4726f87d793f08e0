-- Called by Store::history. Messages of the aggregate $1 before the id $2 that are neither sent nor skipped, newest first, at most $3; those written in the last $4 seconds alone, where that is given.
-- Locks nothing.
-- Zero rows: nothing of it is unfinished there.
SELECT o.id AS "id!"
FROM outbox AS o
WHERE (o.aggregate_id, o.id) > ($1::text, 0::bigint)
  AND (o.aggregate_id, o.id) < ($1::text, $2::bigint)
  AND o.status IN ('pending', 'processing', 'dead')
  AND ($4::double precision IS NULL OR o.created_at >= now() - make_interval(secs => $4::double precision))
ORDER BY o.aggregate_id DESC, o.id DESC
LIMIT $3::bigint
