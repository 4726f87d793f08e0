-- Called by inspect::held. How many of the first $1 unfinished messages have each aggregate type.
-- Locks nothing.
-- Zero rows: every message is done.
--
-- No index has the messages of a type.
SELECT unfinished.aggregate_type AS "aggregate_type!", count(*) AS "messages!"
FROM (SELECT o.aggregate_type
      FROM outbox AS o
      WHERE o.status IN ('pending', 'processing', 'dead')
      ORDER BY o.aggregate_id, o.id
      LIMIT $1::bigint) AS unfinished
GROUP BY unfinished.aggregate_type
