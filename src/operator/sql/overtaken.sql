-- Called by operator::overtaken. Per aggregate, the last message behind the dead rows $1 that was sent or is in flight.
-- Locks nothing.
-- Zero rows: none was overtaken; the usual case, since nothing behind a dead head can be claimed.
--
-- A message that overtook a dead one was claimed before that one died, so newest_at_death bounds the
-- search. A row that was set to dead manually (died_at is NULL) has no bound.
--
-- An expired lease does not count. Nobody takes it over behind a dead row, so it would block the
-- resolution forever, and its dispatcher has stopped sending.
WITH dead AS MATERIALIZED (
    SELECT own.aggregate_id, min(own.id) AS first_id,
           max(coalesce(own.newest_at_death, 9223372036854775807)) AS newest_id
    FROM unnest($1::bigint[]) AS death (id)
    CROSS JOIN LATERAL (
        SELECT o.id, o.aggregate_id, o.status,
               CASE WHEN o.died_at IS NOT NULL THEN o.newest_at_death END AS newest_at_death
        FROM outbox AS o
        WHERE o.id = death.id
        LIMIT 1) AS own
    -- It may have been resolved just now, and what was sent since is in order.
    WHERE own.status = 'dead'
    GROUP BY own.aggregate_id
)
SELECT d.aggregate_id AS "aggregate_id!",
       max(later.id) AS "last_id!",
       bool_or(later.status = 'processing') AS "is_on_its_way!"
FROM dead AS d
CROSS JOIN LATERAL (
    (SELECT sent.id, sent.status
     FROM (SELECT o.id, o.status, o.queue, o.first_tried_at, o.done_at
           FROM outbox AS o
           WHERE (o.aggregate_id, o.id) > (d.aggregate_id, d.first_id)
             AND (o.aggregate_id, o.id) <= (d.aggregate_id, d.newest_id)
             -- Without statistics, IS NULL looks so selective that the planner would sort the aggregate.
             AND o.status LIKE 'done' AND num_nulls(o.skip_reason) <> 0
           ORDER BY o.aggregate_id DESC, o.id DESC
           LIMIT 1) AS sent
     -- An inbox that waits applies none of them before the dead one.
     WHERE NOT EXISTS (
         SELECT FROM outbox_queue_reader AS r
         WHERE r.queue = sent.queue AND r.waits_since <= sent.done_at AND sent.first_tried_at <= r.waits_until))
    UNION ALL
    (SELECT o.id, o.status
     FROM outbox AS o
     WHERE (o.aggregate_id, o.id) > (d.aggregate_id, d.first_id)
       AND (o.aggregate_id, o.id) <= (d.aggregate_id, d.newest_id)
       AND o.status IN ('pending', 'processing', 'dead') AND o.lease_until > now()
     ORDER BY o.aggregate_id DESC, o.id DESC
     LIMIT 1)) AS later
GROUP BY d.aggregate_id
