-- Called by registry::services::remove. Deletes the services $1.
-- Locks their rows of outbox_service, and waits.
-- Zero rows: none of them is recorded.
DELETE FROM outbox_service AS s WHERE s.name = ANY ($1::text[]) RETURNING s.name
