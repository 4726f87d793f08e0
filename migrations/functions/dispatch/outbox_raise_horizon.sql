-- This function raises the horizon to the newest message and returns it. It forgets reopened
-- messages that are done.
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_raise_horizon() RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    newest CONSTANT bigint := (
        SELECT o.id FROM outbox AS o
        WHERE o.id <= (SELECT pg_sequence_last_value(pg_get_serial_sequence('outbox', 'id')))
        ORDER BY o.id DESC LIMIT 1);
BEGIN
    -- One caller at a time, so that the horizon never falls.
    IF pg_try_advisory_xact_lock(hashtext('outbox horizon'), 'outbox'::regclass::oid::integer) THEN
        IF newest > coalesce(pg_sequence_last_value('outbox_horizon'), 0) THEN
            PERFORM setval('outbox_horizon', newest);
        END IF;
        DELETE FROM outbox_reopened AS r
        WHERE coalesce((SELECT o.status FROM outbox AS o WHERE o.id = r.message_id), 'done') = 'done';
    END IF;
    RETURN coalesce(pg_sequence_last_value('outbox_horizon'), 0);
END
$$;
