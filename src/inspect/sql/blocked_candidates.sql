-- Called by inspect::blocked. The messages that may be blocked heads, by id: up to $1 from each source.
-- Locks nothing.
-- Zero rows: nothing is blocked; the usual case.
--
-- Dead ones are included if $2. So are the heads of $3 unfinished aggregates, at one lookup each: no
-- index has the messages of a type that is held, has no route or has an outage.
WITH RECURSIVE head AS (
    (SELECT o.aggregate_id, o.id
     FROM outbox AS o
     WHERE o.status IN ('pending', 'processing', 'dead')
     ORDER BY o.aggregate_id, o.id
     LIMIT 1)
    UNION ALL
    SELECT next.aggregate_id, next.id
    FROM head AS h
    CROSS JOIN LATERAL (
        SELECT o.aggregate_id, o.id
        FROM outbox AS o
        WHERE o.aggregate_id > h.aggregate_id AND o.status IN ('pending', 'processing', 'dead')
        ORDER BY o.aggregate_id, o.id
        LIMIT 1) AS next
)
(SELECT o.id AS "id!" FROM outbox AS o WHERE $2::boolean AND o.status = 'dead' ORDER BY o.id LIMIT $1::bigint)
UNION
(SELECT f.message_id FROM outbox_failure AS f WHERE f.is_open ORDER BY f.message_id LIMIT $1::bigint)
UNION
(SELECT first.id
 FROM (SELECT h.name FROM outbox_hold AS h WHERE h.kind = 'aggregate' ORDER BY h.name LIMIT $1::bigint) AS held
 CROSS JOIN LATERAL (
     SELECT o.id
     FROM outbox AS o
     WHERE (o.aggregate_id, o.id) > (held.name, 0::bigint)
       AND (o.aggregate_id, o.id) <= (held.name, 9223372036854775807::bigint)
       AND o.status IN ('pending', 'processing', 'dead')
     ORDER BY o.aggregate_id, o.id
     LIMIT 1) AS first)
UNION
(SELECT h.id FROM head AS h LIMIT $3::bigint)
ORDER BY 1
