-- `ending` is one of these:
--
-- answered      the call has returned `answer`, and the second step has failed
-- not_executed  this try cannot have had an effect at the provider
-- recorded      an earlier try has applied the message
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_end_call(wanted bigint, version bigint, was_tried boolean, ending text, answer text)
RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off SET lock_timeout = '1s' AS $$
BEGIN
    IF NOT outbox_lock_call(wanted, version, was_tried) THEN
        RETURN false;
    END IF;

    CASE ending
    WHEN 'answered' THEN
        UPDATE outbox_call AS c SET result = answer, answered_at = now() WHERE c.message_id = wanted;
    WHEN 'not_executed' THEN
        UPDATE outbox_call AS c SET noted_at = clock_timestamp(), noted_tries = outbox_failed_tries(wanted) + 1
        WHERE c.message_id = wanted;
    WHEN 'recorded' THEN
        DELETE FROM outbox_call AS c WHERE c.message_id = wanted;
    END CASE;
    RETURN FOUND;
END
$$;

COMMENT ON FUNCTION outbox_end_call IS
    'Notes what a try has shown about a message''s call. False if the lease is lost';
