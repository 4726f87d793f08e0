-- The test is for the predecessor's own record, and not for the highest id so far, since a redrive fills holes
-- in any order. Each further rule spares the aggregate a wait for a message that will never come.
-- outbox_follow_links lists the fields of the link.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_lacks_predecessor(message outbox_incoming) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    sources CONSTANT text[] := ARRAY[message.source, 'outbox:unknown'];
    link CONSTANT text[] := string_to_array(message.link, ' ');
    -- The two shared a request, so the producer relies on this wait, whatever the inbox's setting.
    is_from_run CONSTANT boolean := link[3] = 'run';
    previous_id CONSTANT bigint := link[5];
    previous_type CONSTANT text := outbox_percent_decode(link[8]);
    unversioned CONSTANT text := regexp_replace(previous_type COLLATE "C", '([.]v[0-9]+)+$', '');
    sent record;
BEGIN
    -- The inbox has it, had it before its retention, discarded it, or knows that it is missing.
    PERFORM FROM outbox_received AS r
    WHERE r.aggregate_id = message.aggregate_id AND r.source = ANY (sources) AND r.outbox_id = previous_id
    UNION ALL
    SELECT FROM outbox_received_expired AS e
    WHERE e.aggregate_id = message.aggregate_id AND e.source = ANY (sources) AND e.outbox_id >= previous_id
    UNION ALL
    SELECT FROM outbox_absent AS a
    WHERE a.aggregate_id = message.aggregate_id AND a.source = ANY (sources) AND a.outbox_id = previous_id;
    IF FOUND OR NOT is_from_run AND EXISTS (SELECT FROM outbox_identity AS i WHERE NOT i.waits_for_predecessors) THEN
        RETURN false;
    END IF;

    -- A duplicate's turn has passed. Only what this transaction has recorded is new.
    PERFORM FROM outbox_received AS r
    WHERE (r.aggregate_id, r.source, r.outbox_id) = (message.aggregate_id, message.source, message.outbox_id)
      AND r.received_at = now()
    UNION ALL
    SELECT FROM outbox_absent AS a
    WHERE (a.aggregate_id, a.source, a.outbox_id) = (message.aggregate_id, message.source, message.outbox_id)
      AND a.state = 'discarded' AND a.noted_at = now();
    IF NOT FOUND THEN
        RETURN false;
    ELSIF is_from_run THEN
        RETURN true;
    END IF;

    -- The record of a discard expires without a trace, after 30 days at the earliest.
    sent := outbox_predecessor_sent(link);
    IF sent.tried_at < now() - interval '30 days'
        AND EXISTS (SELECT FROM outbox_discard AS d WHERE d.event_type IN (unversioned, '*'))
    THEN
        RETURN false;
    END IF;

    -- A subscription may filter out the types that the inbox does not take, or does not expect.
    IF link[3] = 'topic' THEN
        IF EXISTS (SELECT FROM outbox_subscription)
            AND NOT EXISTS (SELECT FROM outbox_subscription AS s WHERE s.event_type = unversioned)
        THEN
            RETURN false;
        END IF;
        RETURN coalesce(
            outbox_expected_since(message, sent.queue, outbox_percent_decode(link[7]), previous_type) <= sent.tried_at,
            false);
    END IF;

    -- A former queue that the inbox has never read was another consumer's. What was sent before its first read
    -- went to an earlier consumer or was lost, and only an operator knows which. An operator cannot say that
    -- of a queue without a name, as from a caller of outbox_receive that passes no eventSourceARN.
    RETURN EXISTS (
        SELECT FROM outbox_reading AS r
        WHERE r.queue = sent.queue AND r.stream = ''
          AND (r.since <= sent.tried_at
               OR EXISTS (SELECT FROM outbox_identity AS i
                          WHERE i.awaits_unread AND sent.queue <> ALL (i.taken_over_queues || ''::text))));
END
$$;

COMMENT ON FUNCTION outbox_lacks_predecessor IS
    'Internal: whether a new message names a predecessor that should have arrived, and has not';
