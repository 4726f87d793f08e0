-- Called by Outbox after it has rejected a message. Aborts the caller's transaction.
-- Locks nothing.
-- Returns no rows: it always fails.
DO $$ BEGIN RAISE EXCEPTION 'a message is invalid, so this transaction must not commit'; END $$
