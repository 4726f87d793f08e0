-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_by_id(m record, body record) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    -- A redriven foreign message has its first MessageId as its deduplication id.
    own_ids CONSTANT text[] :=
        ARRAY[m.producer_id, CASE WHEN m.outbox_id IS NULL THEN m.deduplication_id END];
    ids text[] := own_ids;
    known record;
    is_same_id boolean;
    is_same_group boolean;
    may_be_same_id boolean;
    is_same_time boolean;
    is_same_body boolean;
    conflicting bigint;
    alike bigint;
BEGIN
    IF m.outbox_id IS NULL THEN
        ids := ids || ARRAY[body.envelope_id, split_part(m.deduplication_id, '-', -1)];
    END IF;
    FOR known IN SELECT r.* FROM outbox_received AS r WHERE r.producer_id = ANY (ids) LOOP
        is_same_id := (known.source, known.producer_id) = (m.source, m.producer_id);
        is_same_group := known.aggregate_id = m.aggregate_id;
        may_be_same_id := known.producer_id = ANY (own_ids)
            AND (known.source = m.source OR no_source IN (known.source, m.source));
        IF is_same_id AND is_same_group AND coalesce(known.digest = m.digest, true) THEN
            RETURN 'duplicate';
        -- Without the time of writing, equal contents could come from two outboxes.
        ELSIF may_be_same_id AND known.digest = m.digest AND m.headers ? 'outbox:time'
            AND (is_same_group OR m.aggregate_id = 'no-group:' || m.outbox_id)
        THEN
            RETURN 'duplicate';
        ELSIF is_same_id AND m.source <> no_source THEN
            conflicting := known.message_id;
        ELSIF known.digest = m.digest THEN
            alike := known.message_id;
        ELSIF may_be_same_id AND is_same_group THEN
            conflicting := known.message_id;
        ELSIF m.outbox_id IS NULL THEN
            IF m.deduplication_id = known.source || '-' || known.outbox_id
                OR known.producer_id = body.envelope_id
            THEN
                alike := known.message_id;
            END IF;
        ELSIF known.outbox_id IS NOT NULL AND (may_be_same_id OR is_same_group) THEN
            -- One of the two may have lost or gained attributes, or was erased.
            SELECT t.written_at = (m.headers ->> 'outbox:time')::timestamptz, t.body_hash = body.hash
            INTO is_same_time, is_same_body
            FROM outbox_received_traits AS t WHERE t.message_id = known.message_id;
            IF coalesce(is_same_time AND is_same_body, is_same_time, is_same_body) THEN
                alike := known.message_id;
            END IF;
        END IF;
    END LOOP;
    RETURN CASE
        WHEN conflicting IS NOT NULL
        THEN format('ConflictingId: message %s has the same producer''s id, but another group, '
                    'source or content; compare the two', conflicting)
        WHEN alike IS NOT NULL
        THEN format('PossibleDuplicate: message %s has the same id, and one of the two was probably '
                    'redriven or copied; compare the two', alike) END;
END
$$;

COMMENT ON FUNCTION outbox_receive_by_id IS
    'The verdict of the records that have a message''s id';
