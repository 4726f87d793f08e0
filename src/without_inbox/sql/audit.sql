-- Called by without_inbox::consumer_audit. Up to $2 actions of operators before $1, newest first.
-- Locks nothing.
-- Zero rows: there are none.
SELECT id, acted_at, acted_by, role, action, subject, reason
FROM outbox_consumer_audit
WHERE id < $1
ORDER BY id DESC
LIMIT $2
