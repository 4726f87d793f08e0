-- Called by inspect::stats. How long the oldest undelivered message waits, and what keeps messages from moving.
-- Locks nothing.
-- Never zero rows: always one. A NULL age: nothing undelivered has been due.
--
-- It has no join, so that it reads each row once with any statistics. A join by aggregate compares each of an
-- aggregate's gates with each of its messages. So a wait for a predecessor is one more row of its aggregate.
WITH unfinished AS (
    SELECT o.status, o.id, o.available_at, o.lease_until, o.due_at,
           min(o.id) FILTER (WHERE o.status = 'dead') OVER aggregate AS dead_id,
           min(o.id) FILTER (WHERE o.status = 'wait') OVER aggregate AS wait_id,
           min(o.id) FILTER (WHERE o.status = 'pending' AND o.available_at > now()) OVER aggregate AS not_due_id
    FROM (SELECT o.aggregate_id, o.status, o.id, o.available_at, o.lease_until,
                 outbox_due_at(o.created_at, o.scheduled_at, o.available_at, o.first_tried_at) AS due_at
          FROM outbox AS o
          WHERE o.status IN ('pending', 'processing', 'dead')
          UNION ALL
          SELECT w.aggregate_id, 'wait', w.message_id, NULL, NULL, NULL FROM outbox_wait AS w) AS o
    WINDOW aggregate AS (PARTITION BY o.aggregate_id)
), judged AS (
    -- The dead message at which an aggregate waits is no gate, nor are those behind it.
    SELECT u.*, CASE WHEN u.wait_id IS NULL OR u.dead_id < u.wait_id THEN u.dead_id END AS gate_id
    FROM unfinished AS u
)
SELECT date_part('epoch', now() - min(o.due_at) FILTER (WHERE o.status <> 'dead' AND o.due_at <= clock_timestamp()))
           AS oldest_undelivered_seconds,
       count(*) FILTER (WHERE o.status = 'processing' AND o.lease_until < now()) AS "expired_leases!",
       count(*) FILTER (WHERE o.status = 'pending' AND o.available_at > now()) AS "not_yet_due!",
       count(*) FILTER (WHERE o.id = o.gate_id) AS "gated_aggregates!",
       count(*) FILTER (WHERE o.status = 'pending' AND o.id > o.gate_id) AS "waiting_behind_gates!",
       count(*) FILTER (WHERE o.status = 'pending' AND o.id > o.not_due_id) AS "waiting_behind_not_yet_due!",
       count(*) FILTER (WHERE o.status = 'dead' AND o.id >= o.wait_id) AS "waiting_for_predecessors!",
       count(*) FILTER (WHERE o.status = 'pending' AND o.id > o.wait_id AND o.gate_id IS NULL) AS "waiting_behind_waits!"
FROM judged AS o
