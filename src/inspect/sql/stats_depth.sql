-- Called by inspect::stats. Rows by status, in the order of the state machine; a status without rows is there with 0.
-- Locks nothing. Reads an index entry of every message: for people, not for a scrape.
-- Never zero rows: always four.
--
-- The done messages are counted apart, since their index then spares a scan of the table.
SELECT s.status AS "status!", coalesce(counted.rows, 0) AS "count!"
FROM unnest(ARRAY['pending', 'processing', 'done', 'dead']) WITH ORDINALITY AS s (status, place)
LEFT JOIN (SELECT o.status, count(*) FROM outbox AS o
           WHERE o.status IN ('pending', 'processing', 'dead') GROUP BY o.status
           UNION ALL
           SELECT 'done', count(*) FROM outbox AS o WHERE o.status = 'done') AS counted (status, rows)
    ON counted.status = s.status
ORDER BY s.place
