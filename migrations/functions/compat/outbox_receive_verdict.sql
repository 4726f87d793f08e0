-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_verdict(m record) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    -- A message without a source may be from any outbox.
    no_source CONSTANT text := 'outbox:unknown';
    body CONSTANT record := outbox_receive_body(m.payload);
    sources text[] := ARRAY[m.source];
    verdict text;
    is_late boolean;
BEGIN
    -- An ordinary message resembles no record, and has the highest id so far. Five probes show that.
    IF m.outbox_id IS NOT NULL AND m.source <> no_source AND NOT m.headers ? 'outbox:moved-to' THEN
        PERFORM FROM outbox_received AS r WHERE r.producer_id = m.producer_id
        UNION ALL
        SELECT FROM outbox_received_traits AS t WHERE t.is_foreign AND t.body_hash = body.hash
        UNION ALL
        SELECT FROM outbox_received_expired AS e
        WHERE e.aggregate_id = m.aggregate_id AND e.outbox_id >= m.outbox_id
        UNION ALL
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = m.aggregate_id AND r.source = m.source AND r.outbox_id > m.outbox_id
        UNION ALL
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = m.aggregate_id AND r.source = no_source AND r.outbox_id > m.outbox_id
        LIMIT 1;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;

    verdict := coalesce(outbox_receive_by_id(m, body), outbox_receive_by_body(m, body.hash));
    IF verdict IS NOT NULL THEN
        RETURN verdict;
    ELSIF m.outbox_id IS NULL THEN
        RETURN (SELECT 'PossibleDuplicate: the record of messages this old has expired, so it may '
                       'have been applied'
                FROM outbox_received_horizon AS h
                WHERE h.source = m.source AND h.written_at >= (m.headers ->> 'outbox:time')::timestamptz);
    ELSIF m.source = no_source THEN
        sources := outbox_receive_sources(m.aggregate_id);
    END IF;
    PERFORM FROM outbox_received_expired AS e
    WHERE e.aggregate_id = m.aggregate_id AND e.outbox_id >= m.outbox_id
      AND CASE WHEN e.source = ANY (sources) THEN true
               WHEN e.source <> no_source THEN false
               WHEN e.outbox_id = m.outbox_id THEN true
               -- No record expires sooner.
               ELSE outbox_receive_may_precede(m, e.outbox_id, 0, now() - interval '30 days') END;
    IF FOUND THEN
        RETURN 'PossibleDuplicate: the record of ids this old has expired, so it may have been applied';
    END IF;

    is_late := EXISTS (
        SELECT FROM unnest(sources) AS s (source) CROSS JOIN LATERAL (
            SELECT FROM outbox_received AS r
            WHERE r.aggregate_id = m.aggregate_id AND r.source = s.source AND r.outbox_id > m.outbox_id
              -- The id of a replay is not its place in the order.
              AND (SELECT c.original_id FROM outbox_received_cause AS c
                   WHERE c.message_id = r.message_id) IS NULL
            LIMIT 1) AS later
    ) OR EXISTS (
        SELECT FROM (SELECT * FROM outbox_received AS r
                     WHERE r.aggregate_id = m.aggregate_id AND r.source = no_source
                       AND r.outbox_id > m.outbox_id
                     ORDER BY r.outbox_id LIMIT 10) AS r
        -- The time is the start of the producer's transaction, so a later id can have an earlier one.
        WHERE outbox_receive_may_precede(m, r.outbox_id, r.message_id, least(
            r.received_at, (SELECT t.written_at + interval '1 minute'
                            FROM outbox_received_traits AS t WHERE t.message_id = r.message_id))));
    IF NOT is_late AND m.headers ? 'outbox:moved-to' THEN
        is_late := outbox_receive_is_behind_move(m);
    END IF;
    RETURN CASE WHEN is_late THEN 'LateArrival: it arrived after a later message of its aggregate' END;
END
$$;

COMMENT ON FUNCTION outbox_receive_verdict IS
    'NULL for a new message, "duplicate", or the reason to store it as a gate';
