-- This function takes the order guard for a session that has set lock_timeout, and names the
-- aggregate if the wait times out. Its block costs a subtransaction, which other sessions avoid.
--
-- So does a group of outbox_apply_group, which would have too many. Nobody sees its error, since the event is tried
-- again alone.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_guard_in_time(aggregate_id text) RETURNS void LANGUAGE plpgsql AS $$
#variable_conflict use_column
BEGIN
    IF current_setting('outbox.group', true) <> '' THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (outbox_guard_in_time.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
        RETURN;
    END IF;

    BEGIN
        INSERT INTO outbox_guard (aggregate_id) VALUES (outbox_guard_in_time.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    EXCEPTION WHEN lock_not_available THEN
        RAISE EXCEPTION 'another transaction has written a message for aggregate % and did not end within lock_timeout (%): repeat yours, and write messages last, right before the commit',
            outbox_guard_in_time.aggregate_id, current_setting('lock_timeout')
            USING ERRCODE = 'lock_not_available';
    END;
END
$$;
