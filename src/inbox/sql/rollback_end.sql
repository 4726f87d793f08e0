-- Called by inbox::rollback. Lets handlers commit again.
-- Locks outbox_applied in ACCESS EXCLUSIVE mode, so it waits for a handler that has not finished.
-- Returns no rows.
DROP TRIGGER outbox_chaos ON outbox_applied
