-- Execute: housekeeper
CREATE OR REPLACE FUNCTION outbox_purge_records(retention interval, batch_size bigint)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    cutoff CONSTANT timestamptz := now() - greatest(retention, interval '30 days');
    received bigint;
    applied bigint;
    discarded bigint;
BEGIN
    WITH purged AS (
        DELETE FROM outbox_received
        WHERE message_id = ANY (ARRAY(
            SELECT r.message_id FROM outbox_received AS r
            WHERE r.received_at < cutoff
              AND (SELECT o.id FROM outbox AS o WHERE o.id = r.message_id) IS NULL
            ORDER BY r.received_at LIMIT batch_size FOR UPDATE SKIP LOCKED))
        RETURNING message_id, received_at, aggregate_id, source, outbox_id
    ), horizon AS (
        -- A producer's clock that is far ahead must not gate its later messages.
        INSERT INTO outbox_received_horizon AS h (source, written_at)
        SELECT p.source, max(least(
            (SELECT t.written_at FROM outbox_received_traits AS t WHERE t.message_id = p.message_id),
            p.received_at + interval '1 day'))
        FROM purged AS p WHERE p.outbox_id IS NULL AND starts_with(p.source, 'kafka:')
        GROUP BY 1 ORDER BY 1
        ON CONFLICT (source) DO UPDATE SET written_at = greatest(h.written_at, excluded.written_at)
    ), expired AS (
        INSERT INTO outbox_received_expired AS e (aggregate_id, source, outbox_id)
        SELECT p.aggregate_id, p.source, max(p.outbox_id) FROM purged AS p
        WHERE p.outbox_id IS NOT NULL GROUP BY 1, 2 ORDER BY 1, 2
        ON CONFLICT (aggregate_id, source)
        DO UPDATE SET outbox_id = greatest(e.outbox_id, excluded.outbox_id)
    )
    SELECT count(*) INTO received FROM purged;

    WITH purged AS (
        DELETE FROM outbox_applied
        WHERE message_id = ANY (ARRAY(
            SELECT a.message_id FROM outbox_applied AS a
            WHERE a.applied_at < cutoff
              AND (SELECT o.id FROM outbox AS o WHERE o.id = a.message_id) IS NULL
            ORDER BY a.applied_at LIMIT batch_size FOR UPDATE SKIP LOCKED))
        RETURNING aggregate_id, message_id
    ), idle AS (
        DELETE FROM outbox_applied_last
        WHERE aggregate_id = ANY (ARRAY(
            SELECT own.aggregate_id FROM purged AS p CROSS JOIN LATERAL (
                SELECT l.aggregate_id FROM outbox_applied_last AS l
                WHERE l.aggregate_id = p.aggregate_id AND l.message_id = p.message_id
                FOR UPDATE SKIP LOCKED) AS own))
    )
    SELECT count(*) INTO applied FROM purged;

    DELETE FROM outbox_absent
    WHERE ctid = ANY (ARRAY(
        SELECT a.ctid FROM outbox_absent AS a WHERE a.state = 'discarded' AND a.noted_at < cutoff
        ORDER BY a.noted_at LIMIT batch_size FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS discarded = ROW_COUNT;
    RETURN greatest(received, applied, discarded) < batch_size;
END
$$;

COMMENT ON FUNCTION outbox_purge_records IS
    'For `outbox purge`: deletes a batch of old records of purged messages. True if none are left';
