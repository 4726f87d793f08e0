-- Called by inspect::chain. The message that caused each of the messages $1, in an outbox or an inbox.
-- Locks nothing.
-- A message that is missing from the result was not enqueued by a handler, or its record was purged.
SELECT m.id AS "id!", cause.source AS "source!", cause.producer_id AS "producer_id!"
FROM unnest($1::bigint[]) AS m (id)
CROSS JOIN LATERAL (
    SELECT c.source, c.producer_id FROM outbox_cause AS c WHERE c.message_id = m.id
    UNION ALL
    SELECT c.source, c.producer_id FROM outbox_received_cause AS c WHERE c.message_id = m.id
    LIMIT 1) AS cause
