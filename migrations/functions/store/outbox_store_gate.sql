-- A message is a gate because of its verdict, or because its contents cannot be stored as they came. In
-- the second case, outbox_replaced keeps the original. A large message that fits is returned unchanged.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_gate(message outbox_incoming, verdict outbox_verdict)
RETURNS outbox_incoming LANGUAGE plpgsql AS $$
DECLARE
    is_too_large CONSTANT boolean := message.kafka ? 'omitted' OR message.original IS NOT NULL
        AND octet_length(message.payload::text) + octet_length(message.headers::text) > 4194304;
    reasons text := verdict.code || ': ' || verdict.detail;
BEGIN
    IF message.is_escaped THEN
        reasons := concat_ws('. ', reasons, 'EscapedContent: it has characters that this database '
            'cannot store, so they were kept as JSON escapes or Base64');
    END IF;
    IF is_too_large THEN
        message.payload := 'null';
        message.headers := jsonb_build_object(
            'outbox:body', 'invalid', 'outbox:source', message.source,
            'outbox:id', message.headers -> 'outbox:id');
        message.last_error := concat_ws('. ', format('InvalidContent: %s: replace or skip it',
            coalesce(message.kafka ->> 'omitted', 'it exceeds 4 MiB as JSON')), reasons);
    ELSE
        message.last_error := reasons || ': retry admits it, skip dismisses it';
    END IF;
    message.error_code := nullif(concat_ws(',',
        CASE WHEN is_too_large THEN 'InvalidContent' END,
        verdict.code,
        CASE WHEN message.is_escaped THEN 'EscapedContent' END), '');
    IF message.is_escaped OR is_too_large THEN
        INSERT INTO outbox_replaced (message_id, audit_id, original_payload, original_fields)
        VALUES (message.id, 0, message.original, '{}');
    END IF;
    RETURN message;
END
$$;

COMMENT ON FUNCTION outbox_store_gate IS
    'Internal: returns the message with the reasons, if any, to store it as a gate';
