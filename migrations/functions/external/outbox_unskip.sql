-- A done message is never reopened, since later ones may have passed it. Its record stays, so the provider's
-- repeats are still dropped.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_unskip(
    wanted bigint, operator_name text, why text, OUT obstacle text, OUT copy_id bigint)
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
    m outbox;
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
