-- message.kafka has what only the receiver knows:
--   source    kafka:TOPIC
--   alias     the id header of an outbox's record
--   added     the names of the headers that it got after it had left the outbox
--   isUnread  the inbox has never been at this offset, so the record's age does not matter
--   omitted   why the record was too large to pass
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_kafka(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    event CONSTANT integer := hashtext(nullif(message.event_type, 'unknown'));
    alias CONSTANT text COLLATE "C" := message.kafka ->> 'alias';
    known_id bigint;
    is_same boolean;
    verdict outbox_verdict;
BEGIN
    -- Two records of one identity are the same if their key, value and event type are.
    SELECT r.message_id,
           r.aggregate_id = message.aggregate_id
           AND (coalesce(r.digest = message.digest, true) OR EXISTS (
               SELECT FROM outbox_received_traits AS t
               WHERE t.message_id = r.message_id AND t.body_hash + 0 = message.body_hash
                 AND t.type_hash IS NOT DISTINCT FROM event
                 -- Two outboxes may have one source by mistake.
                 AND (message.outbox_id IS NULL OR t.written_at IS NOT DISTINCT FROM message.written_at)))
           AND NOT EXISTS (SELECT FROM outbox_received_alias AS a
                           WHERE a.message_id = r.message_id AND a.producer_id <> alias)
    INTO known_id, is_same
    FROM (SELECT * FROM outbox_received AS r WHERE r.producer_id = message.producer_id OFFSET 0) AS r
    WHERE r.source = message.source ORDER BY 2 DESC LIMIT 1;

    -- Two relays encode a row differently, so between them only the key is compared.
    IF known_id IS NULL AND message.outbox_id IS NULL THEN
        SELECT r.message_id, r.aggregate_id = message.aggregate_id INTO known_id, is_same
        FROM outbox_received_alias AS a CROSS JOIN LATERAL (
            SELECT * FROM outbox_received AS r WHERE r.message_id = a.message_id LIMIT 1) AS r
        WHERE a.producer_id = message.producer_id AND a.source = message.source ORDER BY 2 DESC LIMIT 1;
    ELSIF known_id IS NULL AND alias IS NOT NULL THEN
        SELECT r.message_id, r.aggregate_id = message.aggregate_id INTO known_id, is_same
        FROM (SELECT * FROM outbox_received AS r WHERE r.producer_id = alias OFFSET 0) AS r
        WHERE r.source = message.kafka ->> 'source' ORDER BY 2 DESC, 1 LIMIT 1;
        IF is_same THEN
            -- The other relay's copy becomes this message, so that `outbox reconcile` finds it.
            PERFORM outbox_store_alias(message, known_id);
            UPDATE outbox_received AS r
            SET source = message.source, producer_id = message.producer_id, outbox_id = message.outbox_id,
                digest = CASE WHEN r.digest IS NOT NULL THEN message.digest END
            WHERE r.message_id = known_id;
            UPDATE outbox_received_traits AS t
            SET is_foreign = false, written_at = message.written_at, type_hash = event,
                body_hash = CASE WHEN t.body_hash IS NOT NULL THEN message.body_hash END
            WHERE t.message_id = known_id;
        END IF;
    END IF;

    IF is_same THEN
        RETURN ('drop', NULL, NULL)::outbox_verdict;
    ELSIF known_id IS NOT NULL THEN
        RETURN ('gate', 'ConflictingId', format('message %s has the same producer''s id, but another key, '
            'value or type; compare the two', known_id))::outbox_verdict;
    ELSIF message.outbox_id IS NOT NULL THEN
        RETURN outbox_classify(message);
    END IF;
    verdict := outbox_classify_by_body(message);
    IF verdict.action = 'store' AND NOT message.kafka @> '{"isUnread": true}' THEN
        verdict := outbox_classify_by_age(message);
    END IF;
    RETURN verdict;
END
$$;

COMMENT ON FUNCTION outbox_classify_kafka IS
    'Internal: outbox_classify for a Kafka record';
