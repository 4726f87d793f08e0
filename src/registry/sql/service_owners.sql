-- Called by registry::services::owners. The services whose functions handle this inbox, or else all that list it.
-- Locks nothing.
-- Zero rows: no service has migrated or started it.
SELECT s.name FROM outbox_service AS s
WHERE s.runs_functions OR NOT EXISTS (SELECT FROM outbox_service AS other WHERE other.runs_functions)
