-- Called by inbox::external::unhandled. Up to 500 types of unhandled events, each counted up to $1.
-- Locks nothing.
-- Zero rows: there is none; the usual case.
WITH RECURSIVE types (event_type) AS (
    SELECT min(u.event_type) FROM outbox_unhandled AS u
    UNION ALL
    SELECT (SELECT min(u.event_type) FROM outbox_unhandled AS u WHERE u.event_type > t.event_type)
    FROM types AS t WHERE t.event_type IS NOT NULL
)
SELECT t.event_type AS "event_type!", own.events AS "events!", own.oldest AS "oldest!"
FROM (SELECT event_type FROM types WHERE event_type IS NOT NULL LIMIT 500) AS t
CROSS JOIN LATERAL (
    SELECT count(*) AS events, min(first.message_id) AS oldest
    FROM (SELECT u.message_id FROM outbox_unhandled AS u WHERE u.event_type = t.event_type
          ORDER BY u.event_type, u.message_id LIMIT $1::bigint) AS first) AS own
ORDER BY t.event_type
