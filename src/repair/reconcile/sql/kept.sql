-- Called by reconcile::retention. Counts the messages done before $1 that are among $2, and up to $4 others done since $3.
-- Locks nothing.
-- Never zero rows: always one.
SELECT (SELECT count(*)
        FROM unnest($2::bigint[]) AS listed (id)
        CROSS JOIN LATERAL (SELECT o.done_at FROM outbox AS o WHERE o.id = listed.id LIMIT 1) AS m
        WHERE m.done_at < $1::timestamptz) AS "missing!",
       (SELECT count(*)
        FROM (SELECT FROM outbox AS o
              WHERE o.status = 'done' AND o.done_at >= $3::timestamptz AND o.done_at < $1
                AND o.id NOT IN (SELECT unnest($2))
              ORDER BY o.done_at, o.id
              LIMIT $4::bigint) AS m) AS "uncompared!"
