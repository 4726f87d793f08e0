-- Called by inbox::discards::acknowledged. The event types that the inbox is meant to discard.
-- Locks nothing.
-- Zero rows: no operator has acknowledged one.
SELECT DISTINCT d.event_type FROM outbox_discard AS d WHERE d.is_acknowledged
