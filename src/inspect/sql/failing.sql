-- Called by Store::failing. The oldest undelivered messages whose last error starts with $1.
-- Locks nothing.
-- Zero rows: no message is failing at a handler.
WITH failing AS MATERIALIZED (
    SELECT o.id, o.aggregate_id, o.first_tried_at, o.last_error
    FROM outbox AS o
    WHERE o.status IN ('pending', 'processing') AND starts_with(o.last_error, $1::text)
)
SELECT f.id AS "id!", f.aggregate_id AS "aggregate_id!",
       greatest(extract(epoch FROM now() - f.first_tried_at), 0)::double precision AS "age_seconds!",
       substr(f.last_error, length($1::text) + 1) AS "error!"
FROM failing AS f
ORDER BY f.id
LIMIT 10
