-- This function carries P11. The message must have its id in this inbox.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_replay(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    header CONSTANT text COLLATE "C" := message.headers ->> 'outbox-cause';
    own outbox_received_cause;
    original_sender text;
    original_digest bytea;
    as_linked outbox_incoming;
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
    own.digest := outbox_replay_digest(message, own.key);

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
        IF NOT own.is_dropped THEN
            SELECT c.message_id, c.sender, c.digest INTO own.original_id, original_sender, original_digest
            FROM outbox_received_cause AS c
            WHERE c.key = own.key AND c.place = own.place AND c.original_id IS NULL
              AND c.handling <> own.handling
              AND (c.sender = message.source OR no_source IN (c.sender, message.source))
            ORDER BY c.sender <> message.source LIMIT 1;

            -- Up to schema 52, an inbox took the original's link for a header, and digested it.
            IF original_sender = message.source AND message.source <> no_source THEN
                as_linked := message;
                SELECT message.headers || jsonb_build_object('outbox-link', o.headers -> 'outbox-link')
                INTO as_linked.headers FROM outbox AS o WHERE o.id = own.original_id AND o.headers ? 'outbox-link';
                own.is_dropped := FOUND AND (original_digest = outbox_replay_digest(as_linked, own.key)) IS TRUE;
            END IF;
        END IF;
        IF own.is_dropped THEN
            -- If earlier versions differ, it may equal the one that an operator has rejected.
            own.is_dropped := NOT EXISTS (
                SELECT FROM outbox_received_cause AS r
                WHERE r.original_id = own.original_id AND NOT r.is_dropped AND r.handling <> own.handling);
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
