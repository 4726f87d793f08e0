-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_compare_done(batch_size bigint) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    reached record;
    ids bigint[];
    unapplied bigint[];
BEGIN
    SELECT s.compared_at AS done_at, s.compared_id AS id INTO reached
    FROM outbox_sample AS s FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN true;
    END IF;
    -- A finalize commits within its query timeout, so none can appear behind this position.
    ids := ARRAY(SELECT o.id FROM outbox AS o
                 WHERE o.status = 'done' AND (o.done_at, o.id) > (reached.done_at, reached.id)
                   AND o.done_at < now() - interval '15 seconds'
                 ORDER BY o.done_at, o.id LIMIT batch_size);
    unapplied := outbox_unapplied(ids);
    IF unapplied IS NOT NULL AND ids <> '{}' THEN
        INSERT INTO outbox_response (message_id, kind)
        SELECT unnest(unapplied), 'success' ON CONFLICT DO NOTHING;
        UPDATE outbox_sample SET compared_at = o.done_at, compared_id = o.id
        FROM outbox AS o
        WHERE o.id = ids[cardinality(ids)] AND o.done_at < now() - interval '15 seconds';
        IF FOUND AND cardinality(ids) = batch_size THEN
            RETURN false;
        END IF;
    END IF;

    DELETE FROM outbox_response
    WHERE ctid = ANY (ARRAY(
        SELECT own.ctid
        FROM outbox_effects(ARRAY(SELECT DISTINCT s.message_id FROM outbox_response AS s
                                  ORDER BY 1 DESC LIMIT batch_size)) AS e
        CROSS JOIN LATERAL (
            SELECT s.ctid FROM outbox_response AS s
            WHERE s.message_id = e.message_id
              AND (e.effect IN ('applied', 'resolved', 'purged')
                   OR e.effect = 'unverified' AND s.kind <> 'success')
            FOR UPDATE SKIP LOCKED) AS own));
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_compare_done IS
    'For dispatchers: notes done messages without a record, and forgets settled ones. True at the end';
