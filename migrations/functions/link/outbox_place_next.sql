-- A wait is left without a missing message if its aggregate was too long to be placed at once, or if the inbox
-- has stopped waiting altogether. The call can take long, so it must run without a statement timeout.
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_place_next() RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
    aggregate text;
BEGIN
    SELECT w.aggregate_id INTO aggregate FROM outbox_wait AS w
    WHERE NOT EXISTS (SELECT FROM outbox_absent AS a WHERE a.aggregate_id = w.aggregate_id AND a.state = 'awaited')
    LIMIT 1;
    IF NOT FOUND OR NOT pg_try_advisory_xact_lock(hashtext('outbox place'), 'outbox'::regclass::oid::integer) THEN
        RETURN false;
    END IF;

    PERFORM outbox_lock_aggregates(ARRAY[aggregate]);
    PERFORM outbox_place(aggregate, max_messages => NULL);
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_place_next IS
    'For dispatchers: ends the wait of one aggregate that lacks nothing. False if there is none';
