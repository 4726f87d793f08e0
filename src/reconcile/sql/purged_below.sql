-- Called by reconcile::purged_below. Upper bounds of the id and done_at of purged messages.
-- Locks nothing.
-- Zero rows: no message was ever purged.
--
-- Purges go by done_at. So a message that was created after the oldest remaining done_at has a
-- higher id than any purged one. A binary search finds an early such message, since created_at has
-- no index. Where created_at is out of id order, the result is only higher than necessary.
WITH RECURSIVE oldest AS MATERIALIZED (
    SELECT o.done_at
    FROM outbox AS o
    -- purge.sql keeps a message that overtook an unfinished one, however old it is.
    WHERE o.status = 'done' AND (
        SELECT prev.id FROM outbox AS prev
        WHERE (prev.aggregate_id, prev.id) >= (o.aggregate_id, 0::bigint)
          AND (prev.aggregate_id, prev.id) < (o.aggregate_id, o.id)
          AND prev.status IN ('pending', 'processing', 'dead')
        ORDER BY prev.aggregate_id, prev.id LIMIT 1) IS NULL
    ORDER BY o.done_at, o.id
    LIMIT 1
), bisect (low, high, found) AS (
    SELECT 0::bigint, (SELECT max(o.id) FROM outbox AS o), 9223372036854775807
    UNION ALL
    SELECT CASE WHEN m.is_newer THEN b.low ELSE m.id + 1 END,
           CASE WHEN m.is_newer THEN b.low + (b.high - b.low) / 2 - 1 ELSE b.high END,
           CASE WHEN m.is_newer THEN m.id END
    FROM bisect AS b
    CROSS JOIN LATERAL (
        SELECT o.id, o.created_at > (SELECT done_at FROM oldest) AS is_newer FROM outbox AS o
        WHERE o.id >= b.low + (b.high - b.low) / 2 ORDER BY o.id LIMIT 1) AS m
    WHERE b.low <= b.high
)
SELECT (SELECT min(b.found) FROM bisect AS b) AS "id!",
       coalesce((SELECT done_at FROM oldest), now()) AS "done_at!"
WHERE EXISTS (SELECT FROM outbox_sample AS s WHERE s.purged > 0)
