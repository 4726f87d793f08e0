-- Called by inspect::blocked. Heads that are scheduled for later, and have messages behind them.
-- Locks nothing.
-- Zero rows: there is none; the usual case.
--
-- It searches the aggregates of the 1,000 messages that are due last. If there are more, these may be
-- reminders that block nothing. A due message behind a head gets parked, so it then also searches $1
-- aggregates with parked messages.
WITH RECURSIVE later AS MATERIALIZED (
    SELECT o.aggregate_id
    FROM outbox AS o
    WHERE o.status = 'pending' AND NOT o.parked AND o.available_at > now()
    ORDER BY o.available_at DESC, o.id DESC
    LIMIT 1000
), parked AS (
    (SELECT o.aggregate_id
     FROM outbox AS o
     WHERE o.status = 'pending' AND o.parked AND (SELECT count(*) FROM later) = 1000
     ORDER BY o.aggregate_id, o.id
     LIMIT 1)
    UNION ALL
    SELECT next.aggregate_id
    FROM parked AS p
    CROSS JOIN LATERAL (
        SELECT o.aggregate_id
        FROM outbox AS o
        WHERE o.aggregate_id > p.aggregate_id AND o.status = 'pending' AND o.parked
        ORDER BY o.aggregate_id, o.id
        LIMIT 1) AS next
)
SELECT first.id AS "id!"
FROM (SELECT l.aggregate_id FROM later AS l
      UNION
      (SELECT p.aggregate_id FROM parked AS p LIMIT $1::bigint)) AS a
CROSS JOIN LATERAL (
    SELECT min(o.id) AS id, min(o.id) FILTER (WHERE o.is_scheduled) AS scheduled_id, count(*) AS messages
    FROM (SELECT o.id, o.first_tried_at IS NULL AND o.available_at > now() AS is_scheduled
          FROM outbox AS o
          WHERE (o.aggregate_id, o.id) > (a.aggregate_id, 0::bigint)
            AND (o.aggregate_id, o.id) <= (a.aggregate_id, 9223372036854775807::bigint)
            AND o.status IN ('pending', 'processing', 'dead')
          ORDER BY o.aggregate_id, o.id
          LIMIT 2) AS o) AS first
WHERE first.id = first.scheduled_id AND first.messages = 2
