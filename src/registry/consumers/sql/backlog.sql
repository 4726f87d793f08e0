-- Called by consumers::backlog. What consumer $1 is owed. It reads up to $2 debts, and as many unlisted messages.
-- Locks nothing.
-- Never zero rows: always one.
WITH unlisted_route AS MATERIALIZED (
    SELECT * FROM outbox_direct_route AS r WHERE r.consumer_id = $1::integer AND r.unlisted_since IS NOT NULL
), page AS MATERIALIZED (
    SELECT o.id
    FROM outbox AS o
    WHERE o.status = 'done' AND o.done_at >= (SELECT min(r.unlisted_since) FROM unlisted_route AS r)
    ORDER BY o.done_at, o.id
    LIMIT $2::bigint
), unlisted AS (
    SELECT (SELECT count(*) FROM page) AS scanned, count(*) AS messages
    FROM outbox_read_owed(ARRAY(TABLE page)) AS o
    JOIN outbox_direct_consumer AS c ON c.inbox = o.inbox COLLATE "C" AND c.id = $1
    WHERE NOT EXISTS (SELECT FROM outbox AS m
                      JOIN outbox_debt AS d ON (d.aggregate_id, d.message_id) = (m.aggregate_id, m.id)
                      WHERE m.id = o.message_id AND d.consumer_id = $1)
), listed AS (
    SELECT count(*) AS messages, min(d.owed_at) AS oldest
    FROM (SELECT o.owed_at FROM outbox_debt AS o WHERE o.consumer_id = $1 ORDER BY o.owed_at LIMIT $2) AS d
)
SELECT listed.messages + unlisted.messages AS "messages!", $2 IN (listed.messages, unlisted.scanned) AS "is_capped!",
       coalesce(extract(epoch FROM now() - least(
           listed.oldest,
           (SELECT c.behind_since FROM outbox_direct_consumer AS c
            WHERE c.id = $1 AND EXISTS (SELECT FROM unlisted_route)))), 0)::double precision AS "age_seconds!"
FROM listed CROSS JOIN unlisted
