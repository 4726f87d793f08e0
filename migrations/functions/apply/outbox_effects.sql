-- This is the only function that decides whether a message was applied.
--
-- Execute: dispatcher, operator, reader
CREATE OR REPLACE FUNCTION outbox_effects(ids bigint[])
RETURNS TABLE (message_id bigint, effect text, applied_at timestamptz)
LANGUAGE plpgsql STABLE SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    m record;
    recorded_under bigint;
BEGIN
    FOREACH message_id IN ARRAY coalesce(ids, '{}') LOOP
        SELECT o.status, o.skip_reason INTO m
        FROM outbox AS o WHERE o.id = outbox_effects.message_id;
        SELECT a.applied_at, coalesce(a.lease_version, -1) INTO applied_at, recorded_under
        FROM outbox_applied AS a WHERE a.message_id = outbox_effects.message_id;

        IF m.skip_reason IS NOT NULL THEN
            effect := 'resolved';
        ELSIF m.status IS NULL THEN
            effect := CASE WHEN applied_at IS NULL THEN 'purged' ELSE 'applied' END;
        ELSIF applied_at IS NOT NULL THEN
            effect := CASE
                WHEN EXISTS (SELECT FROM outbox_response AS s
                             WHERE (s.message_id, s.kind, s.lease_version)
                                 = (outbox_effects.message_id, 'refusal', recorded_under)) THEN 'refused'
                ELSE 'applied' END;
        ELSIF m.status <> 'done' THEN
            effect := CASE
                WHEN EXISTS (SELECT FROM outbox_response AS s
                             WHERE (s.message_id, s.kind) = (outbox_effects.message_id, 'success'))
                THEN 'unapplied' ELSE 'waiting' END;
        ELSIF outbox_required_types() <> '{}' THEN
            -- In an outbox, a trigger has ensured that it needed no record when it became done.
            effect := 'resolved';
        ELSE
            -- Handlers that never call outbox_apply contradict nothing.
            effect := CASE WHEN (SELECT max(a.message_id) FROM outbox_applied AS a) IS NULL
                           THEN 'unverified' ELSE 'unapplied' END;
        END IF;

        IF effect IN ('unapplied', 'refused') AND m.status = 'done' THEN
            -- An erased message has no digest.
            IF NOT EXISTS (SELECT FROM outbox_received AS r
                           WHERE r.message_id = outbox_effects.message_id AND r.digest IS NOT NULL)
                OR EXISTS (SELECT FROM outbox_resend_item AS i
                           WHERE i.message_id = outbox_effects.message_id AND i.copy_id IS NOT NULL)
            THEN
                effect := 'resolved';
            END IF;
        END IF;
        RETURN NEXT;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_effects IS
    'For each message of an inbox: applied, waiting, unapplied, refused, unverified, resolved or purged';
