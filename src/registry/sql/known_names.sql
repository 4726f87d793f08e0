-- Called by registry::known. Names of queues, or of aggregate types ($1): those that dispatchers reported, and aggregate types of the 10,000 newest messages and of the 10,000 that are due first.
-- Locks nothing.
-- Zero rows: no dispatcher has run yet, and there are no messages.
SELECT d.name AS "name!"
FROM outbox_destination AS d
WHERE d.kind = $1::text
UNION
SELECT newest.aggregate_type
FROM (SELECT o.aggregate_type
      FROM outbox AS o
      ORDER BY o.id DESC
      LIMIT CASE WHEN $1::text = 'aggregate_type' THEN 10000 ELSE 0 END) AS newest
UNION
SELECT due.aggregate_type
FROM (SELECT o.aggregate_type
      FROM outbox AS o
      WHERE o.status = 'pending' AND NOT o.parked
      ORDER BY o.available_at, o.id
      LIMIT CASE WHEN $1::text = 'aggregate_type' THEN 10000 ELSE 0 END) AS due
LIMIT 10000
