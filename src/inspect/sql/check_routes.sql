-- Called by inspect::check_routes. Aggregate types other than $1 of messages that wait: of the 10,000 that are due first, and of the 10,000 that are due last.
-- Locks nothing.
-- Zero rows: all of these messages are of the types $1.
SELECT w.aggregate_type AS "aggregate_type!"
FROM ((SELECT o.aggregate_type
       FROM outbox AS o
       WHERE o.status = 'pending' AND NOT o.parked
       ORDER BY o.available_at, o.id
       LIMIT 10000)
      UNION ALL
      (SELECT o.aggregate_type
       FROM outbox AS o
       WHERE o.status = 'pending' AND NOT o.parked
       ORDER BY o.available_at DESC, o.id DESC
       LIMIT 10000)) AS w
WHERE w.aggregate_type <> ALL ($1::text[])
GROUP BY w.aggregate_type
ORDER BY w.aggregate_type
LIMIT 10
