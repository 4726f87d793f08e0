-- Called by registry::waiting_for_route. How many aggregates wait with a message of each of the aggregate types $1, and the first three of them; of the 10,000 messages that are due first.
-- Locks nothing.
-- Zero rows: nothing of these types waits.
SELECT w.aggregate_type AS "aggregate_type!",
       count(*) AS "aggregates!",
       (array_agg(w.aggregate_id ORDER BY w.id))[1:3] AS "first_aggregates!"
FROM (SELECT n.aggregate_type, n.aggregate_id, min(n.id) AS id
      FROM (SELECT o.id, o.aggregate_type, o.aggregate_id
            FROM outbox AS o
            WHERE o.status = 'pending' AND NOT o.parked
            ORDER BY o.available_at, o.id
            LIMIT 10000) AS n
      WHERE n.aggregate_type = ANY ($1::text[])
      GROUP BY n.aggregate_type, n.aggregate_id) AS w
GROUP BY w.aggregate_type
ORDER BY w.aggregate_type
