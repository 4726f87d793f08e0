-- Called by inspect::left. How many messages are dead, wait for a predecessor, or were tried and are neither sent nor skipped; together at most $1 of them counted.
-- Locks nothing.
-- Never zero rows: always one.
SELECT count(*) FILTER (WHERE few.status = 'dead' AND NOT few.is_behind_wait) AS "dead!",
       count(*) FILTER (WHERE few.status = 'dead' AND few.is_behind_wait) AS "waiting!",
       count(*) FILTER (WHERE few.status <> 'dead') AS "tried!"
FROM (SELECT o.status,
             EXISTS (SELECT FROM outbox_wait AS w
                     WHERE w.aggregate_id = o.aggregate_id AND w.message_id <= o.id OFFSET 0) AS is_behind_wait
      FROM outbox AS o
      WHERE o.status IN ('pending', 'processing', 'dead')
        AND (o.status = 'dead' OR o.first_tried_at IS NOT NULL)
      LIMIT $1::bigint) AS few
