-- `backup_time` is NULL if it is unknown. The lost messages come back within `duration`, unless outbox_end_restore
-- says so sooner.
--
-- Execute: operator, receiver
CREATE OR REPLACE FUNCTION outbox_begin_restore(backup_time timestamptz, duration interval) RETURNS timestamptz
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    began_at CONSTANT timestamptz := clock_timestamp();
BEGIN
    INSERT INTO outbox_restore (noted_at, backup_time, arrives_until)
    VALUES (began_at, outbox_begin_restore.backup_time, began_at + duration);
    RETURN began_at;
END
$$;

COMMENT ON FUNCTION outbox_begin_restore IS
    'Notes that commits were lost, so that an unfinished or returning message counts as called. Returns the time';
