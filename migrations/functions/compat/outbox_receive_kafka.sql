-- m.kafka has what only the receiver knows:
--   source    kafka:TOPIC
--   alias     the id header of an outbox's record
--   added     the names of the headers that it got after it had left the outbox
--   isUnread  the inbox has never been at this offset, so the record's age does not matter
--   omitted   why the record was too large to pass
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_kafka(m record) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    hash CONSTANT bigint := (outbox_receive_body(m.payload)).hash;
    event CONSTANT integer := hashtext(nullif(m.event_type, 'unknown'));
    written CONSTANT timestamptz := m.headers ->> 'outbox:time';
    alias CONSTANT text COLLATE "C" := m.kafka ->> 'alias';
    known_id bigint;
    is_same boolean;
BEGIN
    -- Two records of one identity are the same if their key, value and event type are.
    SELECT r.message_id,
           r.aggregate_id = m.aggregate_id
           AND (coalesce(r.digest = m.digest, true) OR EXISTS (
               SELECT FROM outbox_received_traits AS t
               WHERE t.message_id = r.message_id AND t.body_hash + 0 = hash
                 AND t.type_hash IS NOT DISTINCT FROM event
                 -- Two outboxes may have one source by mistake.
                 AND (m.outbox_id IS NULL OR t.written_at IS NOT DISTINCT FROM written)))
           AND NOT EXISTS (SELECT FROM outbox_received_alias AS a
                           WHERE a.message_id = r.message_id AND a.producer_id <> alias)
    INTO known_id, is_same
    FROM (SELECT * FROM outbox_received AS r WHERE r.producer_id = m.producer_id OFFSET 0) AS r
    WHERE r.source = m.source ORDER BY 2 DESC LIMIT 1;

    -- Two relays encode a row differently, so between them only the key is compared.
    IF known_id IS NULL AND m.outbox_id IS NULL THEN
        SELECT r.message_id, r.aggregate_id = m.aggregate_id INTO known_id, is_same
        FROM outbox_received_alias AS a CROSS JOIN LATERAL (
            SELECT * FROM outbox_received AS r WHERE r.message_id = a.message_id LIMIT 1) AS r
        WHERE a.producer_id = m.producer_id AND a.source = m.source ORDER BY 2 DESC LIMIT 1;
    ELSIF known_id IS NULL AND alias IS NOT NULL THEN
        SELECT r.message_id, r.aggregate_id = m.aggregate_id INTO known_id, is_same
        FROM (SELECT * FROM outbox_received AS r WHERE r.producer_id = alias OFFSET 0) AS r
        WHERE r.source = m.kafka ->> 'source' ORDER BY 2 DESC, 1 LIMIT 1;
        IF is_same THEN
            -- The other relay's copy becomes this message, so that `outbox reconcile` finds it.
            PERFORM outbox_receive_alias(m, known_id);
            UPDATE outbox_received AS r
            SET source = m.source, producer_id = m.producer_id, outbox_id = m.outbox_id,
                digest = CASE WHEN r.digest IS NOT NULL THEN m.digest END
            WHERE r.message_id = known_id;
            UPDATE outbox_received_traits AS t
            SET is_foreign = false, written_at = written, type_hash = event,
                body_hash = CASE WHEN t.body_hash IS NOT NULL THEN hash END
            WHERE t.message_id = known_id;
        END IF;
    END IF;

    IF is_same THEN
        RETURN 'duplicate';
    ELSIF known_id IS NOT NULL THEN
        RETURN format('ConflictingId: message %s has the same producer''s id, but another key, value '
                      'or type; compare the two', known_id);
    ELSIF m.outbox_id IS NOT NULL THEN
        RETURN outbox_receive_verdict(m);
    END IF;
    RETURN coalesce(outbox_receive_by_body(m, hash), (
        SELECT 'PossibleDuplicate: the record of messages this old has expired, so it may have been applied'
        FROM outbox_received_horizon AS h
        WHERE h.source = m.source AND h.written_at >= written AND NOT m.kafka @> '{"isUnread": true}'));
END
$$;

COMMENT ON FUNCTION outbox_receive_kafka IS
    'Internal: outbox_receive_verdict for a Kafka record';
