-- Called by operator::has_messages. Whether the newest or the first due messages have aggregate type $1.
-- Locks nothing.
-- Never zero rows: always one.
SELECT EXISTS (
    SELECT
    FROM ((SELECT o.aggregate_type FROM outbox AS o ORDER BY o.id DESC LIMIT 10000)
          UNION ALL
          (SELECT o.aggregate_type
           FROM outbox AS o
           WHERE o.status = 'pending' AND NOT o.parked
           ORDER BY o.available_at, o.id
           LIMIT 10000)) AS seen
    WHERE seen.aggregate_type = $1::text) AS "is_used!"
