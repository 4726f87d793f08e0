-- Called by operator::calls. Those of the messages $1 whose event type calls no provider.
-- Locks nothing.
-- Zero rows: all of them do.
SELECT m.id AS "id!"
FROM unnest($1::bigint[]) AS m (id)
CROSS JOIN LATERAL (SELECT o.aggregate_type, o.event_type FROM outbox AS o WHERE o.id = m.id LIMIT 1) AS o
WHERE NOT EXISTS (
    SELECT FROM outbox_remote_type AS t WHERE (t.aggregate_type, t.event_type) = (o.aggregate_type, o.event_type))
