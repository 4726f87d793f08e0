-- Called by consumers::standing. Opens the circuit breaker of consumer $1 for the reason $2, or closes it.
-- Locks that row, and waits for whoever changes it just now.
-- Zero rows: nothing has changed, or the consumer is not behind any more.
UPDATE outbox_direct_consumer
SET trouble = $2::text
WHERE id = $1::integer AND behind_since IS NOT NULL AND trouble IS DISTINCT FROM $2::text
