-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_resend_copy(resend bigint, ids bigint[])
RETURNS TABLE (original_id bigint, result text, copy_id bigint) LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET lock_timeout = '50ms' AS $$
DECLARE
    m record;
BEGIN
    FOREACH original_id IN ARRAY ids LOOP
        SELECT o.*, outbox_resend_obstacle(o.id, true) AS obstacle INTO m
        FROM outbox AS o WHERE o.id = original_id;
        result := CASE WHEN FOUND THEN coalesce(m.obstacle, 'resent') ELSE 'purged' END;
        copy_id := NULL;
        IF result = 'resent' THEN
            BEGIN
                IF m.ordered THEN
                    INSERT INTO outbox_guard (aggregate_id) VALUES (m.aggregate_id)
                    ON CONFLICT (aggregate_id)
                    DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
                ELSE
                    -- The trigger outbox_unordered appends the new id.
                    m.aggregate_id := regexp_replace(m.aggregate_id, '#[0-9]+$', '');
                END IF;
                -- In an inbox, the copy gets an id that its producer cannot use.
                m.headers := m.headers - 'outbox-cause' || jsonb_strip_nulls(jsonb_build_object(
                    'outbox-original-id', coalesce(m.headers ->> 'outbox:id', m.id::text),
                    'outbox:id', (m.headers ->> 'outbox:id') || '-again-' || resend));
                INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, ordered)
                VALUES (m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, m.ordered)
                RETURNING id INTO copy_id;
                INSERT INTO outbox_received (message_id, source, producer_id, aggregate_id, digest)
                SELECT copy_id, r.source, m.headers ->> 'outbox:id', r.aggregate_id, r.digest
                FROM outbox_received AS r WHERE r.message_id = original_id;
            EXCEPTION WHEN lock_not_available THEN
                -- Yield, so that a producer does not become the victim of a deadlock.
                RETURN;
            END;
        END IF;
        RETURN NEXT;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_resend_copy IS
    'For `outbox resend again`: appends copies of sent messages, up to the first locked aggregate';
