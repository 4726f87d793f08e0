-- Execute: dispatcher, operator, reader
CREATE OR REPLACE FUNCTION outbox_unskip_obstacle(wanted bigint) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    m record;
BEGIN
    SELECT o.skip_reason, o.size_bytes, o.headers ->> 'outbox:body' AS body INTO m
    FROM outbox AS o WHERE o.id = wanted;
    RETURN CASE
        WHEN NOT FOUND THEN 'purged'
        WHEN m.skip_reason IS NULL THEN 'not_skipped'
        WHEN NOT EXISTS (SELECT FROM outbox_received AS r WHERE r.message_id = wanted AND r.outbox_id IS NULL)
        THEN 'of_an_outbox'
        WHEN EXISTS (SELECT FROM outbox_audit AS a
                     WHERE a.kind = 'message' AND a.name = wanted::text AND a.after ? 'copy_id')
        THEN 'copied'
        WHEN EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = wanted) THEN 'applied'
        WHEN m.body IN ('erased', 'invalid') OR m.size_bytes > 4194000 THEN 'no_contents' END;
END
$$;

COMMENT ON FUNCTION outbox_unskip_obstacle IS
    'Internal: why `outbox unskip` would refuse a message, or NULL';
