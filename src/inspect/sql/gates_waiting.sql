-- Called by inspect::gates. How many messages wait behind each of the heads $1 of the aggregates $2, up to $3 for each.
-- Locks nothing.
-- Never zero rows: one for each head, in order.
SELECT (SELECT count(*)
        FROM (SELECT FROM outbox AS w
              WHERE (w.aggregate_id, w.id) > (head.aggregate_id, head.id)
                AND (w.aggregate_id, w.id) <= (head.aggregate_id, 9223372036854775807::bigint)
                AND w.status IN ('pending', 'processing', 'dead')
              ORDER BY w.aggregate_id, w.id
              -- The planner cannot see this limit. Otherwise, without statistics, it would sort the aggregate.
              LIMIT (SELECT $3::bigint)) AS few) AS "waiting!"
FROM unnest($1::bigint[], $2::text[]) WITH ORDINALITY AS head (id, aggregate_id, place)
ORDER BY head.place
