-- Two deliveries of one id can name different aggregates, whose guards do not keep them apart. An INSERT
-- waits for the transaction that has inserted the same key, even if that has deleted it again. So this is a
-- lock that leaves no row, and of which a transaction can take any number, unlike advisory locks.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_lock_ids(messages outbox_incoming[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    keys CONSTANT text[] := ARRAY(
        SELECT DISTINCT format('the id %s/%s', m.source, m.producer_id) COLLATE "C"
        FROM unnest(messages) AS m ORDER BY 1);
BEGIN
    INSERT INTO outbox_guard (aggregate_id) SELECT unnest(keys) ON CONFLICT (aggregate_id) DO NOTHING;
    DELETE FROM outbox_guard AS g WHERE g.aggregate_id = ANY (keys);
END
$$;

COMMENT ON FUNCTION outbox_store_lock_ids IS
    'Internal: waits for other transactions that store external events with these ids';
