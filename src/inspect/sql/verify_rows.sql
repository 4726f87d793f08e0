-- Called by inspect::verify. The newest message up to id $1 and those in the $2 ids below, newest first.
-- Locks nothing. Each step is a statement, so that no snapshot is held over the whole table.
-- Zero rows: all were read.
--
-- A range of ids and no LIMIT: with any plan, PostgreSQL reads no more than one step.
-- `processing` is neither sent nor waiting: its finalize may come after that of the next row.
WITH step AS MATERIALIZED (
    SELECT o.id - $2::bigint + 1 AS first_id, o.id AS last_id
    FROM outbox AS o
    WHERE o.id <= $1::bigint
    ORDER BY o.id DESC
    LIMIT 1
)
SELECT o.id AS "id!",
       hashtextextended(o.aggregate_id, 0) AS "aggregate!",
       o.status = 'done' AND o.skip_reason IS NULL AS "is_sent!",
       o.status IN ('pending', 'dead') AS "is_waiting!",
       o.broker_sequence,
       -- A change of webhook keeps the order, and so does one of the inboxes on a direct route.
       hashtext(CASE WHEN o.queue LIKE 'webhook:%' THEN 'webhook:'
                     WHEN o.queue LIKE 'inbox:%' THEN 'inbox:' ELSE o.queue END) AS queue,
       (date_part('epoch', o.first_tried_at) * 1000000)::bigint AS first_tried
FROM outbox AS o
WHERE o.id >= (SELECT s.first_id FROM step AS s)
  AND o.id <= (SELECT s.last_id FROM step AS s)
ORDER BY o.id DESC
