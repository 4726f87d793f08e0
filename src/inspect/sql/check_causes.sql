-- Called by inspect::checks. The newest message that had no room for the header outbox-cause.
-- Locks nothing.
-- Zero rows: every retained message that a handler enqueued has the header.
SELECT c.message_id
FROM outbox_cause AS c
WHERE NOT c.has_header
ORDER BY c.message_id DESC
LIMIT 1
