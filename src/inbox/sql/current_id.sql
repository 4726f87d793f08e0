-- Called by inbox::current_id. The id of the message that had the id $1 before a late message moved it.
-- Locks nothing.
-- Zero rows: no message was moved from there; the usual case.
SELECT r.message_id FROM outbox_reordered AS r WHERE r.former_id = $1::bigint
