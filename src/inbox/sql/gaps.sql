-- Called by inbox::gaps::gaps. The gaps that no operator has acknowledged, by topic and cause; at most 100.
-- Locks nothing.
-- Zero rows: there are none.
SELECT g.source, g.cause, array_agg(g.partition ORDER BY g.partition) AS "partitions!",
       sum(g.offsets)::bigint AS offsets, min(g.found_at) AS "found_at!"
FROM outbox_gap AS g
GROUP BY g.source, g.cause
ORDER BY g.source, g.cause
LIMIT 100
