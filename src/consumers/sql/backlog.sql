-- Called by consumers::backlog. What consumer $1 is owed. It reads up to $2 debts, and as many unlisted messages.
-- Locks nothing.
-- Never zero rows: always one.
WITH unlisted_route AS MATERIALIZED (
    SELECT * FROM outbox_direct_route AS r WHERE r.consumer_id = $1::integer AND r.unlisted_since IS NOT NULL
), unlisted AS (
    SELECT count(*) AS scanned,
           count(*) FILTER (WHERE m.skip_reason IS NULL AND EXISTS (
               SELECT FROM unlisted_route AS r
               WHERE r.aggregate_type IN ('', m.aggregate_type)
                 AND (m.done_at, m.id) > (r.unlisted_since, r.unlisted_after))) AS messages
    FROM (SELECT o.id, o.aggregate_type, o.done_at, o.skip_reason
          FROM outbox AS o
          WHERE o.status = 'done' AND o.done_at >= (SELECT min(r.unlisted_since) FROM unlisted_route AS r)
          ORDER BY o.done_at, o.id
          LIMIT $2::bigint) AS m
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
