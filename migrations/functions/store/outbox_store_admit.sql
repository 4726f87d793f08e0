-- This function classifies the messages in arrival order, and records those that it admits. It returns
-- them as they are to be inserted. `ordinary` has the places of those that need no verdict.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_admit(
    messages outbox_incoming[], ordinary integer[], are_external boolean)
RETURNS outbox_incoming[] LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    message outbox_incoming;
    verdict outbox_verdict;
    replay outbox_verdict;
    has_taken_id boolean;
    admitted outbox_incoming[] := '{}';
    recorded integer := 0;
    unused_id bigint;
BEGIN
    FOR place IN 1 .. cardinality(messages) LOOP
        message := messages[place];
        IF place = ANY (ordinary) THEN
            verdict := ('store', NULL, NULL)::outbox_verdict;
        ELSE
            -- A verdict reads the records of earlier messages.
            IF recorded < cardinality(admitted) THEN
                recorded := recorded + outbox_store_records(admitted[recorded + 1:]);
            END IF;
            IF are_external THEN
                verdict := outbox_classify_by_id(message);
            ELSIF message.kafka IS NULL OR message.source = no_source THEN
                verdict := outbox_classify(message);
            ELSE
                verdict := outbox_classify_kafka(message);
            END IF;
            CONTINUE WHEN verdict.action = 'drop';
        END IF;

        message.id := nextval(ids);
        IF message.kafka ? 'alias' THEN
            PERFORM outbox_store_alias(message, message.id);
        END IF;
        has_taken_id := false;
        IF verdict.action = 'gate' OR message.source = no_source THEN
            has_taken_id := EXISTS (
                SELECT FROM (SELECT r.source FROM outbox_received AS r
                             WHERE r.producer_id = message.producer_id OFFSET 0) AS known
                WHERE known.source = message.source);
        END IF;
        IF has_taken_id THEN
            -- A handler may deduplicate by source and id, so two stored messages never share them. Such a
            -- message is not the one that its cause header describes.
            message.headers := message.headers || jsonb_build_object(
                'outbox:id', message.producer_id || '-conflict-' || message.id);
        ELSIF message.headers ? 'outbox-cause' THEN
            replay := outbox_classify_replay(message);
            IF replay.action = 'drop' THEN
                -- The record shows `outbox reconcile` that it arrived, and drops its next delivery.
                INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id)
                VALUES (message.id, message.outbox_id, message.source, message.producer_id,
                        message.aggregate_id);
                CONTINUE;
            ELSIF replay.action = 'gate' THEN
                verdict := replay;
            END IF;
        END IF;
        IF verdict.action = 'gate' OR message.is_escaped OR message.original IS NOT NULL
            OR message.kafka ? 'omitted'
        THEN
            message := outbox_store_gate(message, verdict);
        END IF;
        admitted := array_append(admitted, message);
    END LOOP;

    IF recorded < cardinality(admitted) THEN
        recorded := recorded + outbox_store_records(admitted[recorded + 1:]);
    END IF;
    IF recorded > 0 THEN
        -- The order guard, if installed, would replace the id that was drawn last.
        unused_id := nextval(ids);
    END IF;
    RETURN admitted;
END
$$;

COMMENT ON FUNCTION outbox_store_admit IS
    'Internal: drops duplicates, and gives each other message its id and its record';
