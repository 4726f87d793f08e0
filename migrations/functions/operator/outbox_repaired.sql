-- A replacement keeps the cause, and a binary body stays binary.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_repaired(INOUT stored anyelement, changes jsonb, OUT problem text)
LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT AS $$
DECLARE
    message record := stored;
    is_text boolean := message.headers ->> 'outbox:body' = 'text';
    body text := CASE WHEN is_text THEN message.payload #>> '{}' ELSE message.payload::text END;
    raw_headers text := message.headers - 'outbox:body';
    -- New headers do not change what caused the message, unless the operator removes that one.
    cause CONSTANT text := CASE WHEN (changes -> 'without_headers' ? 'outbox-cause') IS NOT TRUE
                                THEN message.headers ->> 'outbox-cause' END;
    fields jsonb;
    parsed record;
    needs_link boolean;
    keeps_excess boolean;
    checked record;
    excess record;
BEGIN
    -- A received message: the limits of SQS do not apply, and outbox_inbox restores its identity.
    IF message.headers ?& '{outbox:source,outbox:id}' THEN
        message.aggregate_type := coalesce(changes ->> 'aggregate_type', message.aggregate_type);
        message.event_type := coalesce(changes ->> 'event_type', message.event_type);
        message.payload := coalesce(to_jsonb(changes ->> 'payload'), message.payload);
        message.headers := ((jsonb_strip_nulls(jsonb_build_object('outbox-binary', message.headers -> 'outbox-binary'))
                             || coalesce((changes ->> 'headers')::jsonb, message.headers))
                            - ARRAY(SELECT jsonb_array_elements_text(changes -> 'without_headers')))
                           || '{"outbox:body": "text"}';
        message.headers := outbox_with_cause(message.headers, cause);
        stored := message;
        problem := CASE
            WHEN changes ->> 'aggregate_id' <> message.aggregate_id
            THEN 'a received message stays in its message group: omit --set-aggregate-id'
            WHEN message.payload = 'null' THEN 'it has no payload: provide one with --payload-file'
            WHEN octet_length(message.payload::text) + octet_length(message.headers::text) > 4190000
            THEN 'it would exceed 4 MiB as JSON: provide a smaller payload' END;
        RETURN;
    END IF;
    -- A stored message that has no room for the link need not make room for it.
    needs_link := (outbox_excess(message.aggregate_type, message.event_type, message.payload,
                                 message.headers, true, NULL)).problem IS NULL;
    -- A plain INSERT can store a message beyond the limits of SQS, and a handler accepts it. So unless it was
    -- rejected for its contents, or gets another route, only its new parts have to be within those limits.
    keeps_excess := coalesce(message.headers ->> 'outbox:body', 'text') = 'text'
        AND message.error_code IS DISTINCT FROM 'rejected'
        AND coalesce(changes ->> 'aggregate_type', message.aggregate_type) = message.aggregate_type
        AND coalesce(outbox_invalid_part(message.aggregate_type, message.aggregate_id, message.event_type,
                                         message.payload, message.headers, true),
                     (outbox_excess(message.aggregate_type, message.event_type, message.payload,
                                    message.headers, false, NULL)).problem) IS NOT NULL;
    IF message.headers ->> 'outbox:body' <> 'text' THEN
        SELECT r.original_payload, r.original_headers, r.original_fields
        INTO body, raw_headers, fields
        FROM outbox_replaced AS r
        WHERE r.message_id = message.id AND r.audit_id = 0;
        IF fields ->> 'problem' IS NOT NULL AND changes ->> 'payload' IS NULL THEN
            problem := 'its producer could not build a payload: provide one with --payload-file';
            RETURN;
        END IF;
        is_text := fields ->> 'is_text';
        message.aggregate_type := fields ->> 'aggregate_type';
        message.event_type := fields ->> 'event_type';
        IF (fields ->> 'ordered')::boolean AND NOT message.ordered THEN
            -- It had no key.
            message.aggregate_id := NULL;
            message.ordered := true;
        END IF;
    END IF;
    message.aggregate_type := coalesce(changes ->> 'aggregate_type', message.aggregate_type);
    message.event_type := coalesce(changes ->> 'event_type', message.event_type);
    message.aggregate_id := coalesce(
        changes ->> 'aggregate_id' || CASE WHEN message.ordered THEN '' ELSE '#' || message.id END,
        message.aggregate_id);
    IF is_text AND changes ->> 'headers' IS NOT NULL THEN
        -- The headers of an invalid message need not be JSON.
        parsed := outbox_parse('', '', '', '', raw_headers, '{}', true, true);
        IF parsed.headers ->> 'outbox-binary' IS NOT NULL THEN
            changes := changes || jsonb_build_object('headers',
                (jsonb_build_object('outbox-binary', parsed.headers -> 'outbox-binary')
                 || (changes ->> 'headers')::jsonb)::text);
        END IF;
    END IF;
    parsed := outbox_parse(
        message.aggregate_type, message.aggregate_id, message.event_type,
        coalesce(changes ->> 'payload', body), coalesce(changes ->> 'headers', raw_headers),
        ARRAY(SELECT jsonb_array_elements_text(changes -> 'without_headers')), true,
        is_text OR (changes ->> 'is_text')::boolean);
    message.payload := parsed.payload;
    message.headers := parsed.headers || jsonb_strip_nulls(jsonb_build_object('outbox-cause', cause));
    stored := message;

    -- Without a payload, the contents cannot even be stored.
    IF keeps_excess AND parsed.payload IS NOT NULL THEN
        -- A valid value stands for each part that is unchanged.
        checked := outbox_parse(
            '-', coalesce(changes ->> 'aggregate_id', '-'), coalesce(changes ->> 'event_type', '-'),
            coalesce(changes ->> 'payload', '{}'), changes ->> 'headers', '{}', true,
            is_text OR (changes ->> 'is_text')::boolean);
        excess := outbox_excess('-', '-', checked.payload, checked.headers, false, NULL);
    ELSE
        checked := parsed;
        excess := outbox_excess(message.aggregate_type, message.event_type, message.payload,
                                message.headers, message.ordered AND needs_link, NULL);
    END IF;
    problem := coalesce(
        checked.problem,
        excess.problem || '; correct it with `outbox replace` and ' || excess.options,
        CASE WHEN octet_length(message.payload::text) + octet_length(message.headers::text) > 4190000
             THEN 'it would exceed 4 MiB as JSON: provide a smaller payload' END);
END
$$;

COMMENT ON FUNCTION outbox_repaired IS
    'Internal: a message with changes applied, or its problem';
