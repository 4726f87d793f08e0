-- A message that arrives after this is an ordinary late one.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_stop_waiting(aggregate text, operator_name text, why text)
RETURNS TABLE (source text, outbox_id bigint)
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET lock_timeout = '5s' AS $$
BEGIN
    PERFORM outbox_lock_aggregates(ARRAY[aggregate]);

    RETURN QUERY
    WITH abandoned AS (
        UPDATE outbox_absent AS a SET state = 'abandoned', noted_at = now()
        WHERE a.aggregate_id = aggregate AND a.state = 'awaited'
        RETURNING a.source, a.outbox_id, a.event_type
    ), audited AS (
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        SELECT operator_name, 'abandon', 'aggregate', aggregate, aggregate, why,
               jsonb_build_object('awaited', jsonb_agg(a ORDER BY a.source, a.outbox_id)), '{}'
        FROM abandoned AS a HAVING count(*) > 0
    )
    SELECT a.source::text, a.outbox_id FROM abandoned AS a ORDER BY a.source, a.outbox_id;

    PERFORM outbox_place(aggregate);
END
$$;

COMMENT ON FUNCTION outbox_stop_waiting IS
    'For `outbox stop-waiting`: gives up the messages that an aggregate waits for, and returns them';
