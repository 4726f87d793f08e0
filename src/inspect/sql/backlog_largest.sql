-- Called by inspect::backlog. The $2 aggregates with the most due messages, except the blocked ones $1, and the total of all.
-- Locks nothing. It reads every undelivered message.
-- Zero rows: nothing is due.
WITH due AS (
    SELECT o.aggregate_id, count(*) AS messages
    FROM outbox AS o
    WHERE o.status IN ('pending', 'processing') AND o.available_at <= now()
    GROUP BY o.aggregate_id
)
SELECT d.aggregate_id AS "aggregate_id!", d.messages AS "messages!", (sum(d.messages) OVER ())::bigint AS "total!"
FROM due AS d
WHERE NOT EXISTS (SELECT FROM unnest($1::text[]) AS blocked (aggregate_id) WHERE blocked.aggregate_id = d.aggregate_id)
ORDER BY d.messages DESC, d.aggregate_id
LIMIT $2::bigint
