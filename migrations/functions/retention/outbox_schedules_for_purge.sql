-- A purge keeps what a schedule lists as missing or has yet to compare, so every login that may purge must be able
-- to read the schedules. It passes its retention, from which `outbox status` later tells what was kept. NULL only reads.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_schedules_for_purge(retention interval)
RETURNS TABLE (inbox_source text, lease_until timestamptz, progress jsonb, expired_before timestamptz)
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    -- Here, current_user is the function's owner.
    caller CONSTANT name := coalesce(nullif(current_setting('role'), 'none'), session_user);
BEGIN
    PERFORM outbox_check_reader();

    IF retention IS NOT NULL THEN
        IF NOT has_table_privilege(caller, 'outbox', 'DELETE') THEN
            RAISE EXCEPTION 'permission denied for table outbox' USING ERRCODE = 'insufficient_privilege';
        END IF;
        -- A purge waits for nobody. The next one notes what this one skips.
        UPDATE outbox_schedule AS s SET expired_before = now() - retention
        WHERE s.key = ANY (ARRAY(SELECT free.key FROM outbox_schedule AS free FOR UPDATE SKIP LOCKED));
    END IF;

    RETURN QUERY
    SELECT s.inbox_source, s.lease_until, s.progress, coalesce(now() - retention, s.expired_before)
    FROM outbox_schedule AS s
    WHERE s.progress IS NOT NULL
    ORDER BY s.key;
END
$$;

COMMENT ON FUNCTION outbox_schedules_for_purge IS
    'Internal: the progress of each scheduled reconciliation, and which messages have outlived the retention';
