-- The retry or replacement of these messages follows in the same transaction. `decision` is the action of the audit
-- log. A message that has another status or lease version by now is left alone, as it is there.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_decide_call(
    ids bigint[], lease_versions bigint[], expected_status text, decision text, answer text,
    operator_name text, why text)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
    seen record;
    message record;
    was outbox_call;
BEGIN
    FOR seen IN SELECT * FROM unnest(ids, lease_versions) AS s (id, lease_version) ORDER BY s.id LOOP
        SELECT o.aggregate_id, o.status, o.attempts, o.lease_version INTO message
        FROM outbox AS o WHERE o.id = seen.id FOR UPDATE;
        CONTINUE WHEN (message.status, message.lease_version) IS DISTINCT FROM (expected_status, seen.lease_version);

        PERFORM outbox_note_tries(seen.id, true);
        SELECT * INTO STRICT was FROM outbox_call AS c WHERE c.message_id = seen.id;

        IF decision IN ('not-executed', 'supply-result') AND was.answered_at IS NOT NULL AND NOT was.is_supplied THEN
            RAISE EXCEPTION 'the call of message % has returned its result: retry it without further options', seen.id
                USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;

        CASE decision
        WHEN 'not-executed' THEN
            UPDATE outbox_call AS c
            SET called_at = NULL, is_key_expired = false, result = NULL, answered_at = NULL, is_supplied = false
            WHERE c.message_id = seen.id;
        WHEN 'supply-result' THEN
            UPDATE outbox_call AS c SET result = answer, answered_at = now(), is_supplied = true, is_key_expired = false
            WHERE c.message_id = seen.id;
        WHEN 'discard-result' THEN
            CONTINUE WHEN was.answered_at IS NULL;
            UPDATE outbox_call AS c
            SET called_at = least(c.called_at, c.answered_at), result = NULL, answered_at = NULL, is_supplied = false
            WHERE c.message_id = seen.id;
        WHEN 'keep-result' THEN
            CONTINUE WHEN was.answered_at IS NULL;
        END CASE;

        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, decision, 'message', seen.id::text, message.aggregate_id, why,
                jsonb_strip_nulls(jsonb_build_object(
                    'status', message.status, 'attempts', message.attempts,
                    'called_at', was.called_at, 'answered_at', was.answered_at)),
                jsonb_build_object('status', message.status));
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_decide_call IS
    'For `outbox retry` and `replace`: records what an operator has decided about the messages'' calls';
