-- Called by inspect::failing. The oldest heads that are failing at a handler: all, or only $1.
-- Locks nothing.
-- Zero rows: there is none.
WITH undelivered AS (
    SELECT o.id, o.aggregate_id, o.event_type, o.first_tried_at, o.last_error, o.error_code, o.status
    FROM outbox AS o
    WHERE $1::bigint IS NULL AND o.status IN ('pending', 'processing')
    UNION ALL
    (SELECT o.id, o.aggregate_id, o.event_type, o.first_tried_at, o.last_error, o.error_code, o.status
     FROM outbox AS o
     WHERE o.id = $1::bigint
     LIMIT 1)
), failing AS MATERIALIZED (
    SELECT * FROM undelivered AS u
    WHERE u.status IN ('pending', 'processing')
      AND u.error_code = 'handler_failed'
)
SELECT f.id AS "id!", f.aggregate_id AS "aggregate_id!", f.event_type AS "event_type!",
       greatest(extract(epoch FROM now() - f.first_tried_at), 0)::double precision AS "age_seconds!",
       coalesce(f.last_error, '') AS "error!"
FROM failing AS f
-- A message that was claimed with a head that crashed has that error too, but only waits.
WHERE NOT EXISTS (
    SELECT FROM outbox AS e
    WHERE (e.aggregate_id, e.id) >= (f.aggregate_id, 0::bigint) AND (e.aggregate_id, e.id) < (f.aggregate_id, f.id)
      AND e.status IN ('pending', 'processing', 'dead')
    OFFSET 0)
ORDER BY f.id
LIMIT 10
