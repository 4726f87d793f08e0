-- Called by inspect::left. How many messages are dead, and how many were tried and are neither sent nor skipped; together at most $1 of them counted.
-- Locks nothing.
-- Never zero rows: always one.
SELECT count(*) FILTER (WHERE few.status = 'dead') AS "dead!",
       count(*) FILTER (WHERE few.status <> 'dead') AS "tried!"
FROM (SELECT o.status
      FROM outbox AS o
      WHERE o.status IN ('pending', 'processing', 'dead')
        AND (o.status = 'dead' OR o.first_tried_at IS NOT NULL)
      LIMIT $1::bigint) AS few
