-- An excluded message can hide a lost one before it. So the caller first stores those that the inbox should get.
--
-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_exclude(sender text, aggregate_ids text[], outbox_ids bigint[]) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    excluded bigint;
BEGIN
    PERFORM outbox_lock_aggregates(aggregate_ids);

    UPDATE outbox_absent AS a SET state = 'excluded', noted_at = now()
    FROM unnest(aggregate_ids, outbox_ids) AS m (aggregate_id, outbox_id)
    WHERE (a.aggregate_id, a.source, a.outbox_id) = (m.aggregate_id, sender, m.outbox_id) AND a.state = 'awaited';
    GET DIAGNOSTICS excluded = ROW_COUNT;

    PERFORM outbox_place(m.aggregate_id) FROM (SELECT DISTINCT unnest(aggregate_ids)) AS m (aggregate_id);
    RETURN excluded;
END
$$;

COMMENT ON FUNCTION outbox_exclude IS
    'For a repair: ends the wait for those of these messages that are awaited, and returns their number';
