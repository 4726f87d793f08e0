-- Called by inspect::behind::kept. If an inbox is behind, the $2 oldest messages that have been done for over $1 seconds.
-- Locks nothing.
-- Zero rows: no inbox is behind, or the purge has kept nothing.
SELECT o.id AS "id!"
FROM outbox AS o
WHERE EXISTS (SELECT FROM outbox_direct_consumer AS c WHERE c.behind_since IS NOT NULL)
  AND o.status = 'done' AND o.done_at < now() - make_interval(secs => $1::double precision)
ORDER BY o.done_at, o.id
LIMIT $2::bigint
