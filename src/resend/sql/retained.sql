-- Called by resend::retained. The time, and a time since which no sent message was purged.
-- Locks nothing.
-- Never zero rows: always one. `since` is NULL if nothing was ever purged.
WITH oldest AS MATERIALIZED (
    SELECT o.id, o.aggregate_id, o.done_at FROM outbox AS o WHERE o.status = 'done'
    ORDER BY o.done_at, o.id LIMIT (SELECT 1000)
)
SELECT now() AS "now!", CASE WHEN EXISTS (SELECT FROM outbox_sample AS s WHERE s.purged > 0) THEN (
    -- The messages that a purge passes over prove nothing.
    SELECT coalesce(min(d.done_at), now()) FROM oldest AS d
    WHERE d.id NOT IN (SELECT unnest(outbox_unpurgeable(ARRAY(SELECT o.id FROM oldest AS o))))
      AND (SELECT prev.id FROM outbox AS prev
           WHERE (prev.aggregate_id, prev.id) >= (d.aggregate_id, 0::bigint)
             AND (prev.aggregate_id, prev.id) < (d.aggregate_id, d.id)
             AND prev.status IN ('pending', 'processing', 'dead')
           ORDER BY prev.aggregate_id, prev.id LIMIT 1) IS NULL) END AS since
