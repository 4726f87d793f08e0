-- Called by consumers::standing. Dispatcher $2 gives up its turn at consumer $1.
-- Locks that row, and waits for whoever changes it just now.
-- Zero rows: the turn is another's by now.
UPDATE outbox_direct_consumer SET turn_until = NULL WHERE id = $1::integer AND turn_of = $2::text
