-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_by_id(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    -- A redriven foreign message has its first MessageId as its deduplication id.
    own_ids CONSTANT text[] := ARRAY[
        message.producer_id, CASE WHEN message.outbox_id IS NULL THEN message.deduplication_id END];
    ids text[] := own_ids;
    known outbox_received;
    is_same_id boolean;
    is_same_digest boolean;
    is_same_group boolean;
    may_be_same_id boolean;
    is_same_time boolean;
    is_same_body boolean;
    conflicting bigint;
    alike bigint;
BEGIN
    IF message.outbox_id IS NULL THEN
        ids := ids || ARRAY[message.envelope_id, split_part(message.deduplication_id, '-', -1)];
    END IF;
    FOR known IN SELECT r.* FROM outbox_received AS r WHERE r.producer_id = ANY (ids) LOOP
        is_same_id := (known.source, known.producer_id) = (message.source, message.producer_id);
        is_same_group := known.aggregate_id = message.aggregate_id;
        may_be_same_id := known.producer_id = ANY (own_ids)
            AND (known.source = message.source OR no_source IN (known.source, message.source));
        is_same_digest := known.digest = message.digest;
        IF NOT is_same_digest AND may_be_same_id AND message.outbox_id IS NOT NULL THEN
            is_same_digest := outbox_had_link_digested(message, known);
        END IF;

        IF is_same_id AND is_same_group AND coalesce(is_same_digest, true) THEN
            RETURN ('drop', NULL, NULL)::outbox_verdict;
        -- Without the time of writing, equal contents could come from two outboxes.
        ELSIF may_be_same_id AND is_same_digest AND message.headers ? 'outbox:time'
            AND (is_same_group OR message.aggregate_id = 'no-group:' || message.outbox_id)
        THEN
            RETURN ('drop', NULL, NULL)::outbox_verdict;
        ELSIF is_same_id AND message.source <> no_source THEN
            conflicting := known.message_id;
        ELSIF is_same_digest THEN
            alike := known.message_id;
        ELSIF may_be_same_id AND is_same_group THEN
            conflicting := known.message_id;
        ELSIF message.outbox_id IS NULL THEN
            IF message.deduplication_id = known.source || '-' || known.outbox_id
                OR known.producer_id = message.envelope_id
            THEN
                alike := known.message_id;
            END IF;
        ELSIF known.outbox_id IS NOT NULL AND (may_be_same_id OR is_same_group) THEN
            -- One of the two may have lost or gained attributes, or was erased.
            SELECT t.written_at = message.written_at, t.body_hash = message.body_hash
            INTO is_same_time, is_same_body
            FROM outbox_received_traits AS t WHERE t.message_id = known.message_id;
            IF coalesce(is_same_time AND is_same_body, is_same_time, is_same_body) THEN
                alike := known.message_id;
            END IF;
        END IF;
    END LOOP;
    IF conflicting IS NOT NULL THEN
        RETURN ('gate', 'ConflictingId', format('message %s has the same producer''s id, but another '
            'group, source or content; compare the two', conflicting))::outbox_verdict;
    ELSIF alike IS NOT NULL THEN
        RETURN ('gate', 'PossibleDuplicate', format('message %s has the same id, and one of the two was '
            'probably redriven or copied; compare the two', alike))::outbox_verdict;
    END IF;
    RETURN ('store', NULL, NULL)::outbox_verdict;
END
$$;

COMMENT ON FUNCTION outbox_classify_by_id IS
    'Internal: compares a message with the records that have its id';
