-- The first rule that drops or gates the message decides.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    verdict outbox_verdict;
BEGIN
    -- An ordinary message resembles no record, and has the highest id so far. Five probes show that.
    IF message.outbox_id IS NOT NULL AND message.source <> no_source
        AND NOT message.headers ? 'outbox:moved-to'
    THEN
        PERFORM FROM outbox_received AS r WHERE r.producer_id = message.producer_id
        UNION ALL
        SELECT FROM outbox_received_traits AS t WHERE t.is_foreign AND t.body_hash = message.body_hash
        UNION ALL
        SELECT FROM outbox_received_expired AS e
        WHERE e.aggregate_id = message.aggregate_id AND e.outbox_id >= message.outbox_id
        UNION ALL
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = message.aggregate_id AND r.source = message.source
          AND r.outbox_id > message.outbox_id
        UNION ALL
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = message.aggregate_id AND r.source = no_source
          AND r.outbox_id > message.outbox_id
        LIMIT 1;
        IF NOT FOUND THEN
            RETURN ('store', NULL, NULL)::outbox_verdict;
        END IF;
    END IF;

    verdict := outbox_classify_by_id(message);
    IF verdict.action = 'store' THEN
        verdict := outbox_classify_by_body(message);
    END IF;
    IF verdict.action <> 'store' THEN
        RETURN verdict;
    ELSIF message.outbox_id IS NULL THEN
        RETURN outbox_classify_by_age(message);
    END IF;
    RETURN outbox_classify_by_order(message);
END
$$;

COMMENT ON FUNCTION outbox_classify IS
    'Internal: whether to store a message, drop it as a duplicate, or store it as a gate';
