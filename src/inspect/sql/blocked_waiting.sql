-- Called by inspect::blocked. How many messages wait behind the heads $1 of the aggregates $2, up to $3 in all.
-- Locks nothing.
-- Never zero rows: always one.
SELECT count(*) AS "waiting!"
FROM (SELECT
      FROM unnest($1::bigint[], $2::text[]) AS head (id, aggregate_id)
      CROSS JOIN LATERAL (
          SELECT FROM outbox AS w
          WHERE (w.aggregate_id, w.id) > (head.aggregate_id, head.id)
            AND (w.aggregate_id, w.id) <= (head.aggregate_id, 9223372036854775807::bigint)
            AND w.status IN ('pending', 'processing', 'dead')
          ORDER BY w.aggregate_id, w.id
          LIMIT $3::bigint) AS behind
      LIMIT $3::bigint) AS few
