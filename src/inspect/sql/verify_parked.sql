-- Called by inspect::verify. The oldest parked message of up to $2 aggregates after the aggregate $1, and whether it is stranded: nothing unfinished is in front of it, and nobody holds it.
-- Locks nothing.
-- Zero rows: no aggregate is left.
--
-- The same jump from aggregate to aggregate as in sweep.sql, which repairs what is found here.
WITH RECURSIVE aggregate AS (
    (SELECT o.aggregate_id, o.id, o.lease_version, 1::bigint AS nth
     FROM outbox AS o
     WHERE o.status = 'pending'
       AND o.parked
       AND o.aggregate_id > $1::text
     ORDER BY o.aggregate_id, o.id
     LIMIT 1)
    UNION ALL
    SELECT following.aggregate_id, following.id, following.lease_version, a.nth + 1
    FROM aggregate AS a
    CROSS JOIN LATERAL (
        SELECT o.aggregate_id, o.id, o.lease_version
        FROM outbox AS o
        WHERE o.status = 'pending'
          AND o.parked
          AND o.aggregate_id > a.aggregate_id
        ORDER BY o.aggregate_id, o.id
        LIMIT 1
    ) AS following
    WHERE a.nth < $2::bigint
)
SELECT a.id AS "id!",
       a.aggregate_id AS "aggregate_id!",
       a.lease_version AS "lease_version!",
       NOT EXISTS (
           SELECT FROM (
               SELECT FROM outbox AS prev
               WHERE (prev.aggregate_id, prev.id) >= (a.aggregate_id, 0::bigint)
                 AND (prev.aggregate_id, prev.id) < (a.aggregate_id, a.id)
                 AND prev.status IN ('pending', 'processing', 'dead')
               ORDER BY prev.aggregate_id DESC, prev.id DESC
               LIMIT 1) AS nearest)
       AND NOT EXISTS (
           SELECT FROM (
               SELECT FROM outbox_hold AS h
               WHERE h.kind = 'aggregate' AND h.name = a.aggregate_id
               LIMIT 1) AS hold) AS "is_stranded!"
FROM aggregate AS a
ORDER BY a.nth
