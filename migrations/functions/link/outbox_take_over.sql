-- The inbox's dispatchers then end the open waits, through outbox_place_next. A wait within a run remains, since
-- the queue may have refused that message.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_take_over(queue_name text, operator_name text, why text) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET lock_timeout = '5s' AS $$
DECLARE
    ended_waits bigint;
BEGIN
    UPDATE outbox_identity AS i SET taken_over_queues = i.taken_over_queues || queue_name
    WHERE queue_name <> ALL (i.taken_over_queues);
    IF NOT FOUND THEN
        RETURN 0;
    END IF;

    -- A receiver that has read the former list finishes first.
    PERFORM outbox_receive_lock(has_sourceless => true, has_foreign => false);
    WITH ended AS (
        DELETE FROM outbox_absent AS a WHERE a.state = 'awaited' AND a.unread_queue = queue_name AND NOT a.is_from_run
        RETURNING a.aggregate_id
    )
    SELECT count(DISTINCT e.aggregate_id) INTO ended_waits FROM ended AS e;

    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (coalesce(operator_name, session_user), 'abandon', 'queue', queue_name, why,
            jsonb_build_object('waiting_aggregates', ended_waits), '{"taken_over": true}');
    RETURN ended_waits;
END
$$;

COMMENT ON FUNCTION outbox_take_over IS
    'Declares that an earlier consumer has handled all that was sent to a queue before this inbox first read it. Returns the number of aggregates that waited for such a message';
