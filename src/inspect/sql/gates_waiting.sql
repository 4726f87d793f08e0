-- Called by inspect::gates. What waits behind each of the dead heads $1: how many rows, at most $2 of them counted, and since when the oldest.
-- Locks nothing.
-- Never fewer rows than heads that are there.
SELECT d.id AS "id!",
       (SELECT count(*)
        FROM (SELECT FROM outbox AS w
              WHERE (w.aggregate_id, w.id) > (d.aggregate_id, d.id)
                AND (w.aggregate_id, w.id) <= (d.aggregate_id, 9223372036854775807::bigint)
                AND w.status IN ('pending', 'processing', 'dead')
              ORDER BY w.aggregate_id, w.id
              -- The planner cannot see this limit. Otherwise, without statistics, it would sort the aggregate.
              LIMIT (SELECT $2::bigint)) AS few) AS "waiting!",
       (SELECT greatest(extract(epoch FROM now() - next.due_at), 0)::double precision
        FROM (SELECT outbox_due_at(w.created_at, w.scheduled_at, w.available_at, w.first_tried_at) AS due_at
              FROM outbox AS w
              WHERE (w.aggregate_id, w.id) > (d.aggregate_id, d.id)
                AND (w.aggregate_id, w.id) <= (d.aggregate_id, 9223372036854775807::bigint)
                AND w.status IN ('pending', 'processing', 'dead')
              ORDER BY w.aggregate_id, w.id
              LIMIT 1) AS next) AS oldest_waiting_seconds
FROM unnest($1::bigint[]) AS gate (id)
CROSS JOIN LATERAL (
    SELECT o.id, o.aggregate_id
    FROM outbox AS o
    WHERE o.id = gate.id
    LIMIT 1) AS d
