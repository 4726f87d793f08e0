-- A message without an outbox's id has only its time to show that its record may have been purged.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_by_age(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM outbox_received_horizon AS h
    WHERE h.source = message.source AND h.written_at >= message.written_at;
    IF FOUND THEN
        RETURN ('gate', 'PossibleDuplicate',
                'the record of messages this old has expired, so it may have been applied')::outbox_verdict;
    END IF;
    RETURN ('store', NULL, NULL)::outbox_verdict;
END
$$;

COMMENT ON FUNCTION outbox_classify_by_age IS
    'Internal: gates a message that is no newer than the purged records of its source';
