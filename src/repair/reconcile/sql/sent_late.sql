-- Called by reconcile::sent_late. Those of the done messages $1 that a later one can have overtaken without a loss.
-- Locks nothing.
-- Zero rows: each was sent in order, or is purged.
--
-- Such a message was sent after one of its next $2 successors, or went to another destination than the newest
-- message of its aggregate.
SELECT own.id AS "id!"
FROM unnest($1::bigint[]) AS wanted (id)
CROSS JOIN LATERAL (
    SELECT o.id, o.aggregate_id, o.done_at, o.queue FROM outbox AS o WHERE o.id = wanted.id LIMIT 1) AS own
WHERE own.done_at > ANY (
    SELECT later.done_at
    FROM outbox AS later
    WHERE (later.aggregate_id, later.id) > (own.aggregate_id, own.id)
      AND (later.aggregate_id, later.id) <= (own.aggregate_id, 9223372036854775807)
      AND later.status LIKE 'done'
    ORDER BY later.aggregate_id, later.id
    LIMIT $2::bigint)
   OR own.queue <> (
    SELECT newest.queue
    FROM outbox AS newest
    WHERE (newest.aggregate_id, newest.id) > (own.aggregate_id, own.id)
      AND (newest.aggregate_id, newest.id) <= (own.aggregate_id, 9223372036854775807)
      AND newest.status LIKE 'done'
    ORDER BY newest.aggregate_id DESC, newest.id DESC
    LIMIT 1)
