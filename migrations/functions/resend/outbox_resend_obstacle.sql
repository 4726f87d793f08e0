-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_resend_obstacle(message_id bigint, as_copy boolean) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    m outbox;
BEGIN
    SELECT * INTO m FROM outbox AS o WHERE o.id = message_id;
    IF NOT FOUND THEN
        RETURN 'purged';
    ELSIF m.headers ->> 'outbox:body' = 'erased' THEN
        RETURN 'erased';
    ELSIF m.status <> 'done' OR m.skip_reason IS NOT NULL THEN
        RETURN 'unsendable';
    ELSIF NOT as_copy THEN
        -- It has overtaken that one in its run, and its new link would not name it (P10).
        PERFORM FROM outbox AS o
        WHERE (o.aggregate_id, o.id) > (m.aggregate_id, 0) AND (o.aggregate_id, o.id) < (m.aggregate_id, m.id)
          AND o.status IN ('pending', 'processing', 'dead')
        ORDER BY o.aggregate_id, o.id LIMIT 1;
        RETURN CASE WHEN FOUND THEN 'unsendable' END;
    END IF;

    RETURN CASE
        -- A copy needs room for one more header. The limits of SQS do not apply to a handler.
        WHEN m.size_bytes > 4194000 THEN 'unsendable'
        WHEN m.headers ? 'outbox:id' OR starts_with(m.queue, 'webhook:') THEN NULL
        -- Checked as unordered: a copy without room for the link is sent without it.
        WHEN outbox_refusal(m.aggregate_type, 'any', m.event_type, m.payload,
                            m.headers - 'outbox-cause'
                                || jsonb_build_object('outbox-original-id', m.id::text),
                            false) IS NOT NULL THEN 'unsendable' END;
END
$$;

COMMENT ON FUNCTION outbox_resend_obstacle IS
    'Internal: why a message cannot be resent, or NULL';
