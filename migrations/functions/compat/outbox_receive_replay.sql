-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_replay(m record, new_id bigint) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    header CONSTANT text COLLATE "C" := m.headers ->> 'outbox-cause';
    suffix CONSTANT text := '#' || m.producer_id;
    own outbox_received_cause;
    original_sender text;
BEGIN
    IF m.outbox_id IS NULL OR length(header) > 8000 OR split_part(header, ';', 5) <> m.producer_id
        OR header !~ '^[^/;]+/[^/;]+;[0-9a-f]{32};[0-9]{1,9};[0-9]{1,18};'
    THEN
        RETURN NULL;
    END IF;
    own.key := split_part(header, ';', 2);
    own.place := split_part(header, ';', 3);
    own.handling := split_part(header, ';', 4);
    -- Without what differs in every replay: the id, also in an unordered message's aggregate id,
    -- the time, and the trace context.
    own.digest := sha256(convert_to(jsonb_build_array(
        own.key, m.aggregate_type, m.event_type, m.payload,
        CASE WHEN right(m.aggregate_id, length(suffix)) = suffix
             THEN left(m.aggregate_id, 1 - length(suffix)) ELSE m.aggregate_id END,
        (SELECT jsonb_object_agg(h.key, h.value) FROM jsonb_each(m.headers) AS h
         WHERE lower(h.key COLLATE "C") NOT IN ('outbox-cause', 'traceparent', 'tracestate')
           AND NOT starts_with(h.key, 'outbox:')))::text, getdatabaseencoding()));

    -- The two can be of different aggregates, and so be stored concurrently. The unique index makes
    -- the second wait, and it then decides again.
    FOR round IN 1..2 LOOP
        -- By contents first, since a handler can enqueue in another order. Each original accounts
        -- for one message of a handling, so equal messages are counted.
        SELECT coalesce(c.original_id, c.message_id), c.sender INTO own.original_id, original_sender
        FROM outbox_received_cause AS c
        WHERE c.digest = own.digest AND c.handling <> own.handling
          AND c.sender = m.source AND m.source <> no_source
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
              AND (c.sender = m.source OR no_source IN (c.sender, m.source))
            ORDER BY c.sender <> m.source LIMIT 1;
        END IF;
        INSERT INTO outbox_received_cause (message_id, original_id, handling, key, place, is_dropped,
                                           sender, source, producer_id, digest)
        VALUES (new_id, own.original_id, own.handling, own.key, own.place, own.is_dropped, m.source,
                outbox_percent_decode(split_part(header, '/', 1)),
                outbox_percent_decode(split_part(split_part(header, ';', 1), '/', 2)),
                CASE WHEN NOT own.is_dropped THEN own.digest END)
        ON CONFLICT DO NOTHING;
        EXIT WHEN FOUND;
    END LOOP;
    RETURN CASE
        WHEN own.is_dropped THEN 'duplicate'
        WHEN own.original_id IS NULL THEN NULL
        WHEN no_source IN (original_sender, m.source)
        THEN format('PossibleDuplicate: message %s has the same cause, and one of the two has lost its '
                    'source; compare the two', own.original_id)
        ELSE format('ChangedReplay: its cause was handled again, and the versions differ or one was '
                    'erased; `outbox show` compares it with the first, message %s', own.original_id) END;
END
$$;

COMMENT ON FUNCTION outbox_receive_replay IS
    'Records the cause of a message, and compares it with what other handlings of that cause enqueued';
