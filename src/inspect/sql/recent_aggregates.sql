-- Called by inspect::recent_aggregates. The aggregates of the 2,000 newest messages.
-- Locks nothing.
-- Zero rows: there is no message.
SELECT DISTINCT newest.aggregate_id AS "aggregate_id!"
FROM (SELECT o.aggregate_id FROM outbox AS o ORDER BY o.id DESC LIMIT 2000) AS newest
