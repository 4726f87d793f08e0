-- A resend ends after its messages were sent, so its items outlive them.
--
-- Execute: housekeeper
CREATE OR REPLACE FUNCTION outbox_purge_resends(retention interval, batch_size bigint) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    deleted bigint;
BEGIN
    DELETE FROM outbox_resend_item
    WHERE ctid = ANY (ARRAY(
        SELECT own.ctid FROM outbox_resend AS r CROSS JOIN LATERAL (
            SELECT i.ctid FROM outbox_resend_item AS i WHERE i.resend_id = r.id AND i.aggregate_id <> ''
            ORDER BY i.result LIMIT batch_size FOR UPDATE SKIP LOCKED) AS own
        WHERE r.finished_at < now() - greatest(retention, interval '1 day')
           OR r.state = 'draft' AND r.started_at < now() - interval '1 day'
        LIMIT batch_size));
    GET DIAGNOSTICS deleted = ROW_COUNT;
    RETURN deleted < batch_size;
END
$$;

COMMENT ON FUNCTION outbox_purge_resends IS
    'For `outbox purge`: deletes a batch of items of old resends. True if none are left';
