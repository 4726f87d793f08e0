-- Called by operator::holds_from. What is held, in (kind, name) order from ($1, $2), at most $3, each with how many of its messages wait, up to $4, if it is an aggregate.
-- Locks nothing.
-- Zero rows: nothing is held, or the last page was read.
SELECT h.kind AS "kind!",
       h.name AS "name!",
       h.reason AS "reason!",
       h.held_by AS "held_by!",
       h.held_at AS "held_at!",
       greatest(extract(epoch FROM now() - h.held_at), 0)::double precision AS "age_seconds!",
       CASE WHEN h.kind = 'aggregate' THEN (
           SELECT count(*)
           FROM (SELECT FROM outbox AS o
                 WHERE (o.aggregate_id, o.id) > (h.name, 0::bigint)
                   AND (o.aggregate_id, o.id) <= (h.name, 9223372036854775807::bigint)
                   AND o.status IN ('pending', 'processing', 'dead')
                 ORDER BY o.aggregate_id, o.id
                 LIMIT $4::bigint) AS few) END AS "waiting?"
FROM outbox_hold AS h
WHERE (h.kind, h.name) >= ($1::text, $2::text)
ORDER BY h.kind, h.name
LIMIT $3::bigint
