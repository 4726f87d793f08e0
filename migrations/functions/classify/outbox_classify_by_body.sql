-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_by_body(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    hash CONSTANT bigint := message.body_hash;
    -- A Kafka record without an id of its own is known by its partition, offset and timestamp.
    by_position CONSTANT text := '^[0-9]+-[0-9]+-[0-9]+$';
    alike bigint;
BEGIN
    IF starts_with(message.source, 'kafka:') AND message.outbox_id IS NULL
        AND message.producer_id !~ by_position
    THEN
        RETURN ('store', NULL, NULL)::outbox_verdict;
    END IF;
    SELECT t.message_id INTO alike
    FROM (SELECT * FROM outbox_received_traits AS t
          -- With `=`, the planner could read the primary key backward instead.
          WHERE t.is_foreign = (message.outbox_id IS NOT NULL) AND t.body_hash BETWEEN hash AND hash
          ORDER BY t.body_hash DESC, t.message_id DESC LIMIT 100) AS t
    CROSS JOIN LATERAL (
        SELECT * FROM outbox_received AS r WHERE r.message_id = t.message_id LIMIT 1) AS r
    WHERE coalesce(t.type_hash = hashtext(nullif(message.event_type, 'unknown')), true)
      AND NOT (starts_with(r.source, 'kafka:') AND t.is_foreign AND r.producer_id !~ by_position)
      -- A copy must not stop every later message with a common body such as {}. It arrived after
      -- its original was written, and in another group it is taken for a copy of only one.
      AND (NOT t.is_foreign
           OR coalesce(message.written_at <= r.received_at, true)
              AND (SELECT o.skip_reason FROM outbox AS o WHERE o.id = t.message_id) IS NULL
              AND (message.written_at IS NOT NULL AND r.aggregate_id = message.aggregate_id
                   OR t.message_id > ALL (
                       SELECT own.message_id FROM outbox_received_traits AS own
                       WHERE NOT own.is_foreign AND own.body_hash BETWEEN hash AND hash
                       ORDER BY own.body_hash DESC, own.message_id DESC LIMIT 1)))
    LIMIT 1;
    IF FOUND THEN
        RETURN ('gate', 'PossibleDuplicate', format('message %s has the same body, and one of the two may '
            'be a copy that lost its attributes; compare the two', alike))::outbox_verdict;
    END IF;
    RETURN ('store', NULL, NULL)::outbox_verdict;
END
$$;

COMMENT ON FUNCTION outbox_classify_by_body IS
    'Internal: compares a message that has no outbox''s id with those that have one, and the reverse';
