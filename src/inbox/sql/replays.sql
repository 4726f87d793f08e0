-- Called by inbox::replays. Which of the messages $1 are replays, and of which message.
-- Locks nothing.
-- A message that is missing from the result is no replay, or its record was purged.
SELECT m.id AS "id!", c.original_id AS "original_id!", c.is_dropped AS "is_dropped!"
FROM unnest($1::bigint[]) AS m (id)
CROSS JOIN LATERAL (
    SELECT c.original_id, c.is_dropped FROM outbox_received_cause AS c WHERE c.message_id = m.id LIMIT 1) AS c
WHERE c.original_id IS NOT NULL
