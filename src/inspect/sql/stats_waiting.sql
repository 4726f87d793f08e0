-- Called by inspect::stats. How long the oldest undelivered message waits, and what keeps messages from moving.
-- Locks nothing.
-- Never zero rows: always one. A NULL age: nothing undelivered has been due.
--
-- It has no join, so that it reads each row once with any statistics. A join by aggregate compares each of an
-- aggregate's gates with each of its messages.
WITH unfinished AS (
    SELECT o.status, o.id, o.available_at, o.lease_until,
           outbox_due_at(o.created_at, o.scheduled_at, o.available_at, o.first_tried_at) AS due_at,
           min(o.id) FILTER (WHERE o.status = 'dead') OVER aggregate AS gate_id,
           min(o.id) FILTER (WHERE o.status = 'pending' AND o.available_at > now()) OVER aggregate AS not_due_id
    FROM outbox AS o
    WHERE o.status IN ('pending', 'processing', 'dead')
    WINDOW aggregate AS (PARTITION BY o.aggregate_id)
), gated AS (
    -- The gate of a wait for a predecessor does not count, nor do those behind it.
    SELECT g.aggregate_id
    FROM (SELECT o.aggregate_id, o.id, NULL::bigint AS wait_id FROM outbox AS o WHERE o.status = 'dead'
          UNION ALL
          SELECT w.aggregate_id, NULL, w.message_id FROM outbox_wait AS w) AS g
    GROUP BY g.aggregate_id
    HAVING min(g.id) < coalesce(min(g.wait_id), 9223372036854775807)
)
SELECT date_part('epoch', now() - min(o.due_at) FILTER (WHERE o.due_at <= clock_timestamp())) AS oldest_undelivered_seconds,
       count(*) FILTER (WHERE o.status = 'processing' AND o.lease_until < now()) AS "expired_leases!",
       count(*) FILTER (WHERE o.status = 'pending' AND o.available_at > now()) AS "not_yet_due!",
       (SELECT count(*) FROM gated) AS "gated_aggregates!",
       count(*) FILTER (WHERE o.status = 'pending' AND o.id > o.gate_id) AS "waiting_behind_gates!",
       count(*) FILTER (WHERE o.status = 'pending' AND o.id > o.not_due_id) AS "waiting_behind_not_yet_due!"
FROM unfinished AS o
WHERE o.status <> 'dead'
