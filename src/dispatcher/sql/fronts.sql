-- Called by Survey::step. The first live entry of the index of due rows from $1 on, and of leased rows from $2 on; at the latest $3.
-- Locks nothing.
-- Never zero rows: always one.
--
-- A long transaction or a backdated available_at puts a new row before $1, so rows from the id $4 on are read as well.
WITH front AS MATERIALIZED (
    SELECT clock_timestamp() AS started,
           least($3::timestamptz,
                 (SELECT o.available_at
                  FROM outbox AS o
                  WHERE o.status = 'pending' AND NOT o.parked
                    AND o.available_at >= $1::timestamptz AND o.available_at < $3::timestamptz
                  ORDER BY o.available_at, o.id
                  LIMIT 1),
                 (SELECT min(n.available_at) FILTER (WHERE n.status = 'pending' AND NOT n.parked)
                  FROM outbox AS n
                  WHERE n.id BETWEEN $4::bigint AND 9223372036854775807)) AS due,
           least($3::timestamptz,
                 (SELECT o.lease_until
                  FROM outbox AS o
                  WHERE o.status = 'processing' AND o.lease_until >= $2::timestamptz AND o.lease_until < $3::timestamptz
                  ORDER BY o.lease_until, o.id
                  LIMIT 1)) AS leased
)
SELECT f.due AS "due!", f.leased AS "leased!", extract(epoch FROM clock_timestamp() - f.started)::double precision AS "seconds!"
FROM front AS f
