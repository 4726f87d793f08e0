-- Called by tasks::notices. The skipped messages after an id whose notices are due, in order.
-- Locks nothing.
-- Zero rows: no inbox has to learn of a skip, or not yet.
-- Parameters: routes, after, max_rows
--
-- A notice names a done message as its predecessor, so it waits until nothing unfinished precedes it (P10).
SELECT m.id AS "id!", m.aggregate_type AS "aggregate_type!", m.aggregate_id AS "aggregate_id!",
       m.event_type AS "event_type!", m.created_at AS "created_at!"
FROM outbox_skip_notice AS n
CROSS JOIN LATERAL (
    SELECT o.id, o.aggregate_type, o.aggregate_id, o.event_type, o.created_at, o.skip_reason
    FROM outbox AS o
    WHERE o.id = n.message_id
    LIMIT 1) AS m
WHERE n.message_id > @after::bigint
  AND m.skip_reason IS NOT NULL
  AND {{ is_head("m", "NULL") }}
  AND NOT {{ is_excepted("m") }}
  AND NOT {{ is_held("m") }}
ORDER BY n.message_id
LIMIT @max_rows::bigint
