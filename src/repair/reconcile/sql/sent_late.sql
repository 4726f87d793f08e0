-- Called by reconcile::sent_late. Those of the done messages $1 that were sent after one of their next $2 successors.
-- Locks nothing.
-- Zero rows: each was sent in order, or is purged.
SELECT own.id AS "id!"
FROM unnest($1::bigint[]) AS wanted (id)
CROSS JOIN LATERAL (SELECT o.id, o.aggregate_id, o.done_at FROM outbox AS o WHERE o.id = wanted.id LIMIT 1) AS own
WHERE own.done_at > ANY (
    SELECT later.done_at
    FROM outbox AS later
    WHERE (later.aggregate_id, later.id) > (own.aggregate_id, own.id)
      AND (later.aggregate_id, later.id) <= (own.aggregate_id, 9223372036854775807)
      AND later.status LIKE 'done'
    ORDER BY later.aggregate_id, later.id
    LIMIT $2::bigint)
