-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_aggregate_is_owed(aggregate text) RETURNS boolean
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_direct_consumer AS c WHERE c.behind_since IS NOT NULL) THEN
        RETURN false;
    END IF;
    RETURN EXISTS (SELECT FROM outbox_owed(ARRAY(
        SELECT o.id FROM outbox AS o
        WHERE o.aggregate_id = aggregate COLLATE "C" AND o.status LIKE 'done')));
END
$$;

COMMENT ON FUNCTION outbox_aggregate_is_owed IS
    'For `outbox move`: whether an inbox is still owed a message of this aggregate';
