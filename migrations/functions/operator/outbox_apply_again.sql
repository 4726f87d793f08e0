-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_apply_again(ids bigint[], lease_versions bigint[], operator_name text, why text)
RETURNS SETOF bigint LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
    seen record;
    m record;
    effect text;
    copy_id bigint;
BEGIN
    FOR seen IN SELECT * FROM unnest(ids, lease_versions) AS s (id, lease_version) ORDER BY s.id LOOP
        SELECT o.aggregate_id, o.status, o.attempts, o.lease_version INTO m
        FROM outbox AS o WHERE o.id = seen.id FOR UPDATE;
        CONTINUE WHEN m.lease_version IS DISTINCT FROM seen.lease_version;
        effect := (SELECT e.effect FROM outbox_effects(ARRAY[seen.id]) AS e);
        copy_id := NULL;
        IF m.status IN ('pending', 'dead') AND effect = 'refused' THEN
            UPDATE outbox_applied_last AS l SET message_id = seen.id - 1
            WHERE l.aggregate_id = m.aggregate_id AND l.message_id = seen.id;
            DELETE FROM outbox_applied AS a WHERE a.message_id = seen.id;
            DELETE FROM outbox_response AS s WHERE s.message_id = seen.id;
        ELSIF m.status = 'done' AND effect IN ('refused', 'unapplied') THEN
            -- A done message is never reopened, since later ones may have passed it. This waits for
            -- a receiver, to which outbox_resend_copy would yield.
            INSERT INTO outbox_guard (aggregate_id) VALUES (m.aggregate_id)
            ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
            copy_id := (SELECT c.copy_id FROM outbox_resend_copy(seen.id, ARRAY[seen.id]) AS c);
            IF copy_id IS NULL THEN
                RAISE EXCEPTION 'message % is too large to be copied: apply it manually, then skip it',
                    seen.id USING ERRCODE = 'program_limit_exceeded';
            END IF;
            UPDATE outbox AS o SET skip_reason = format('applied again as message %s', copy_id)
            WHERE o.id = seen.id;
            RETURN NEXT copy_id;
        ELSE
            CONTINUE;
        END IF;
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'reapply', 'message', seen.id::text, m.aggregate_id, why,
                jsonb_build_object('status', m.status, 'attempts', m.attempts, 'effect', effect),
                jsonb_strip_nulls(jsonb_build_object('status', m.status, 'copy_id', copy_id)));
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_apply_again IS
    'For --apply-again: deletes the record of a refused gate, or copies a done message and returns the id';
