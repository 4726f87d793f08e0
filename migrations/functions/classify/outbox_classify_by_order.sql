-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_by_order(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    sources text[] := ARRAY[message.source];
    is_late boolean;
BEGIN
    -- A message without a source may be from any outbox.
    IF message.source = no_source THEN
        sources := outbox_receive_sources(message.aggregate_id);
    END IF;
    PERFORM FROM outbox_received_expired AS e
    WHERE e.aggregate_id = message.aggregate_id AND e.outbox_id >= message.outbox_id
      AND CASE WHEN e.source = ANY (sources) THEN true
               WHEN e.source <> no_source THEN false
               WHEN e.outbox_id = message.outbox_id THEN true
               -- No record expires sooner.
               ELSE outbox_may_precede(message, e.outbox_id, 0, now() - interval '30 days') END;
    IF FOUND THEN
        RETURN ('gate', 'PossibleDuplicate',
                'the record of ids this old has expired, so it may have been applied')::outbox_verdict;
    END IF;

    is_late := EXISTS (
        SELECT FROM unnest(sources) AS s (source) CROSS JOIN LATERAL (
            SELECT FROM outbox_received AS r
            WHERE r.aggregate_id = message.aggregate_id AND r.source = s.source
              AND r.outbox_id > message.outbox_id
              -- The id of a replay is not its place in the order.
              AND (SELECT c.original_id FROM outbox_received_cause AS c
                   WHERE c.message_id = r.message_id) IS NULL
            LIMIT 1) AS later
    ) OR EXISTS (
        SELECT FROM (SELECT * FROM outbox_received AS r
                     WHERE r.aggregate_id = message.aggregate_id AND r.source = no_source
                       AND r.outbox_id > message.outbox_id
                     ORDER BY r.outbox_id LIMIT 10) AS r
        -- The time is the start of the producer's transaction, so a later id can have an earlier one.
        WHERE outbox_may_precede(message, r.outbox_id, r.message_id, least(
            r.received_at, (SELECT t.written_at + interval '1 minute'
                            FROM outbox_received_traits AS t WHERE t.message_id = r.message_id))));
    IF NOT is_late AND message.headers ? 'outbox:moved-to' THEN
        is_late := outbox_is_behind_move(message);
    END IF;
    IF is_late THEN
        RETURN ('gate', 'LateArrival', 'it arrived after a later message of its aggregate')::outbox_verdict;
    END IF;
    RETURN ('store', NULL, NULL)::outbox_verdict;
END
$$;

COMMENT ON FUNCTION outbox_classify_by_order IS
    'Internal: gates an outbox''s message if the inbox has, or has purged, a later one of its aggregate';
