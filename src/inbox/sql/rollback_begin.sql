-- Called by inbox::rollback. Makes the commit fail of each transaction that applies a message.
-- Locks outbox_applied in SHARE ROW EXCLUSIVE mode.
-- Returns no rows.
CREATE CONSTRAINT TRIGGER outbox_chaos AFTER INSERT ON outbox_applied
DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION pg_temp.outbox_chaos()
