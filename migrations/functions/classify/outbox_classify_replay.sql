-- This function carries P11. The message must have its id in this inbox.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_replay(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    header CONSTANT text COLLATE "C" := message.headers ->> 'outbox-cause';
    suffix CONSTANT text := '#' || message.producer_id;
    own outbox_received_cause;
    original_sender text;
BEGIN
    IF message.outbox_id IS NULL OR length(header) > 8000
        OR split_part(header, ';', 5) <> message.producer_id
        OR header !~ '^[^/;]+/[^/;]+;[0-9a-f]{32};[0-9]{1,9};[0-9]{1,18};'
    THEN
        RETURN ('store', NULL, NULL)::outbox_verdict;
    END IF;
    own.key := split_part(header, ';', 2);
    own.place := split_part(header, ';', 3);
    own.handling := split_part(header, ';', 4);
    -- The digest omits what differs in every replay: the id, also in an unordered message's aggregate
    -- id, the time, the trace context, and the headers that a tracer or a replicator has added.
    own.digest := sha256(convert_to(jsonb_build_array(
        own.key, message.aggregate_type, message.event_type, message.payload,
        CASE WHEN right(message.aggregate_id, length(suffix)) = suffix
             THEN left(message.aggregate_id, 1 - length(suffix)) ELSE message.aggregate_id END,
        (SELECT jsonb_object_agg(h.key, h.value) FROM jsonb_each(message.headers) AS h
         WHERE lower(h.key COLLATE "C") NOT IN ('outbox-cause', 'traceparent', 'tracestate')
           AND (message.kafka -> 'added' ? h.key) IS NOT TRUE
           AND NOT starts_with(h.key, 'outbox:')))::text, getdatabaseencoding()));

    -- The two can be of different aggregates, and so be stored concurrently. The unique index makes
    -- the second wait, and it then decides again.
    FOR round IN 1..2 LOOP
        -- The contents are compared first, since a handler can enqueue in another order. Each original
        -- accounts for one message of a handling, so equal messages are counted.
        SELECT coalesce(c.original_id, c.message_id), c.sender INTO own.original_id, original_sender
        FROM outbox_received_cause AS c
        WHERE c.digest = own.digest AND c.handling <> own.handling
          AND c.sender = message.source AND message.source <> no_source
          AND NOT EXISTS (SELECT FROM outbox_received_cause AS r
                          WHERE r.original_id = c.message_id AND r.handling = own.handling
                            AND r.is_dropped OFFSET 0)
        ORDER BY c.place <> own.place, c.place LIMIT 1;
        own.is_dropped := FOUND;
        IF own.is_dropped THEN
            -- If earlier versions differ, it may equal the one that an operator has rejected.
            own.is_dropped := NOT EXISTS (
                SELECT FROM outbox_received_cause AS r
                WHERE r.original_id = own.original_id AND NOT r.is_dropped AND r.handling <> own.handling);
        ELSE
            SELECT c.message_id, c.sender INTO own.original_id, original_sender
            FROM outbox_received_cause AS c
            WHERE c.key = own.key AND c.place = own.place AND c.original_id IS NULL
              AND c.handling <> own.handling
              AND (c.sender = message.source OR no_source IN (c.sender, message.source))
            ORDER BY c.sender <> message.source LIMIT 1;
        END IF;
        INSERT INTO outbox_received_cause (message_id, original_id, handling, key, place, is_dropped,
                                           sender, source, producer_id, digest)
        VALUES (message.id, own.original_id, own.handling, own.key, own.place, own.is_dropped,
                message.source, outbox_percent_decode(split_part(header, '/', 1)),
                outbox_percent_decode(split_part(split_part(header, ';', 1), '/', 2)),
                CASE WHEN NOT own.is_dropped THEN own.digest END)
        ON CONFLICT DO NOTHING;
        EXIT WHEN FOUND;
    END LOOP;
    IF own.is_dropped THEN
        RETURN ('drop', NULL, NULL)::outbox_verdict;
    ELSIF own.original_id IS NULL THEN
        RETURN ('store', NULL, NULL)::outbox_verdict;
    ELSIF no_source IN (original_sender, message.source) THEN
        RETURN ('gate', 'PossibleDuplicate', format('message %s has the same cause, and one of the two has '
            'lost its source; compare the two', own.original_id))::outbox_verdict;
    END IF;
    RETURN ('gate', 'ChangedReplay', format('its cause was handled again, and the versions differ or one '
        'was erased; `outbox show` compares it with the first, message %s',
        own.original_id))::outbox_verdict;
END
$$;

COMMENT ON FUNCTION outbox_classify_replay IS
    'Internal: records the cause of a message, and compares it with what other handlings enqueued';
