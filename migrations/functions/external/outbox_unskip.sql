-- A done message is never reopened, since later ones may have passed it. Its record stays, so the provider's
-- repeats are still dropped. The copy has an id of its own, so nothing else would compare it with other
-- messages: it is a gate if the event arrived as one, or if another message has the event's id.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_unskip(
    wanted bigint, operator_name text, why text, OUT obstacle text, OUT copy_id bigint, OUT is_gate boolean)
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
    m outbox;
    gate record;
BEGIN
    SELECT * INTO m FROM outbox AS o WHERE o.id = wanted FOR UPDATE;
    -- A handler that had the message when it was skipped can still commit.
    IF m.skip_reason IS NOT NULL AND m.lease_version > 0 THEN
        PERFORM pg_advisory_xact_lock(outbox_apply_lock(m.aggregate_id));
    END IF;
    obstacle := outbox_unskip_obstacle(wanted);
    IF obstacle IS NOT NULL THEN
        RETURN;
    END IF;
    copy_id := outbox_append_copy(m, wanted);

    IF m.lease_version = 0 AND m.last_error IS NOT NULL THEN
        SELECT m.error_code AS code, m.last_error AS error INTO gate;
    ELSE
        -- OFFSET 0 selects the index by id.
        SELECT 'ConflictingId' AS code,
               format('ConflictingId: message %s has the same producer''s id as the skipped message %s; '
                      'compare the two: retry admits it, skip dismisses it', other.message_id, wanted) AS error
        INTO gate
        FROM outbox_received AS own CROSS JOIN LATERAL (
            SELECT r.* FROM outbox_received AS r WHERE r.producer_id = own.producer_id OFFSET 0) AS other
        WHERE own.message_id = wanted AND other.message_id <> wanted AND other.source = own.source
        ORDER BY other.message_id LIMIT 1;
    END IF;
    is_gate := gate.error IS NOT NULL;
    IF is_gate THEN
        UPDATE outbox AS o
        SET status = 'dead', died_at = now(), newest_at_death = 0, error_code = gate.code, last_error = gate.error
        WHERE o.id = copy_id AND o.status = 'pending' AND o.lease_version = 0
        RETURNING o.id INTO STRICT copy_id;
    END IF;

    UPDATE outbox AS o SET skip_reason = format('unskipped as message %s', copy_id)
    WHERE o.id = wanted AND o.status = 'done' AND o.lease_version = m.lease_version
    RETURNING o.id INTO STRICT wanted;
    DELETE FROM outbox_unhandled AS u WHERE u.message_id = wanted;
    INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
    VALUES (operator_name, 'unskip', 'message', wanted::text, m.aggregate_id, why,
            jsonb_build_object('status', m.status, 'attempts', m.attempts, 'skip_reason', m.skip_reason),
            jsonb_build_object('status', m.status, 'copy_id', copy_id));
END
$$;

COMMENT ON FUNCTION outbox_unskip IS
    'For `outbox unskip`: appends a copy of a skipped event that no outbox could send again';
