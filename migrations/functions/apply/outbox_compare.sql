-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_compare(ids bigint[], lease_versions bigint[], responses text[]) RETURNS text[]
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    m record;
    recorded_under bigint;
    undecided bigint[];
    required_types text[];
    trusted bigint[] := '{}';
BEGIN
    -- In an outbox, the response stands for every aggregate type that requires no record.
    IF NOT EXISTS (SELECT FROM pg_trigger AS t
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox') THEN
        required_types := outbox_required_types();
        trusted := ARRAY(SELECT o.id FROM outbox AS o
                         WHERE o.id = ANY (ids) AND o.aggregate_type <> ALL (required_types));
    END IF;
    FOR i IN 1 .. cardinality(ids) LOOP
        CONTINUE WHEN responses[i] = 'success' OR ids[i] = ANY (trusted);
        IF responses[i] IN ('unrecorded', 'timeout') THEN
            INSERT INTO outbox_response (message_id, kind)
            VALUES (ids[i], replace(responses[i], 'unrecorded', 'success')) ON CONFLICT DO NOTHING;
            CONTINUE;
        END IF;
        -- The lock first: if no handler has it, the record that is read next is final.
        SELECT NOT pg_try_advisory_xact_lock_shared(outbox_apply_lock(o.aggregate_id)) AS is_open,
               o.lease_expired_at IS NOT NULL OR EXISTS (
                   SELECT FROM outbox_response AS s WHERE (s.message_id, s.kind) = (o.id, 'timeout')
               ) AS has_earlier_request
        INTO m FROM outbox AS o WHERE o.id = ids[i];
        SELECT coalesce(a.lease_version, 0) INTO recorded_under
        FROM outbox_applied AS a WHERE a.message_id = ids[i];
        -- An unanswered request may still be running. It explains a 409, a 429 and a lock timeout.
        CONTINUE WHEN m.has_earlier_request AND (responses[i] = 'conflict' OR recorded_under IS NULL);
        IF coalesce(recorded_under = lease_versions[i], m.is_open) THEN
            INSERT INTO outbox_response (message_id, kind, lease_version)
            VALUES (ids[i], 'refusal', lease_versions[i]) ON CONFLICT DO NOTHING;
            IF recorded_under IS NULL THEN
                undecided := undecided || ids[i];
            END IF;
        END IF;
    END LOOP;
    RETURN ARRAY(
        SELECT CASE WHEN e.message_id = ANY (trusted) THEN 'applied'
                    WHEN e.message_id = ANY (undecided) AND e.applied_at IS NULL THEN NULL
                    ELSE e.effect END
        FROM outbox_effects(ids) AS e);
END
$$;

COMMENT ON FUNCTION outbox_compare IS
    'For dispatchers: notes responses, and returns their effects; NULL while a refusal may yet commit';
