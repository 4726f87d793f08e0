-- This function writes nothing, so its EXCEPTION block is never assigned a subtransaction id.
-- Its callers check the limits, with outbox_excess.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_parse(
    aggregate_type text, aggregate_id text, event_type text, raw_payload text, raw_headers text,
    without_headers text[], ordered boolean, is_text boolean,
    OUT payload jsonb, OUT headers jsonb, OUT problem text)
LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT AS $$
DECLARE
    part text := 'headers';
BEGIN
    BEGIN
        headers := coalesce(nullif(nullif(raw_headers, '')::jsonb, 'null'), '{}');
        IF jsonb_typeof(headers) = 'object' THEN
            headers := headers - without_headers;
        END IF;
        part := 'payload';
        IF headers ? 'outbox:body' THEN
            problem := 'header name "outbox:body" is reserved by the outbox';
        ELSIF coalesce(raw_payload, '') = '' THEN
            problem := 'payload is empty: provide a value';
        ELSIF octet_length(raw_payload) > 16777216 THEN
            problem := 'payload is over 16 MiB: the SQS maximum is 1 MiB';
        ELSIF is_text THEN
            payload := to_jsonb(raw_payload);
            headers := headers || '{"outbox:body": "text"}';
        ELSE
            payload := raw_payload::jsonb;
        END IF;
        problem := coalesce(problem, outbox_invalid_part(
            coalesce(aggregate_type, ''), coalesce(aggregate_id, ''), coalesce(event_type, ''),
            payload, headers, ordered));
    -- The server's own message can quote the input.
    EXCEPTION WHEN data_exception OR program_limit_exceeded OR feature_not_supported THEN
        problem := part || ' cannot be stored as JSON: ' || CASE
            WHEN SQLSTATE = '54001' THEN 'nested too deeply'
            WHEN SQLSTATE LIKE '54%' THEN 'too large'
            WHEN SQLSTATE = '22003' THEN 'a number is out of range'
            WHEN SQLSTATE = '22P02' THEN 'invalid syntax, or an unpaired UTF-16 surrogate'
            ELSE 'an escape such as \u0000 is not supported' END;
    END;
    problem := problem || '; correct it with `outbox replace` and ' || CASE
        WHEN problem ~ '^aggregate_id' THEN '--set-aggregate-id'
        WHEN problem ~ '^(attribute ")?aggregate.type[" ]' THEN '--set-aggregate-type'
        WHEN problem ~ '^(attribute ")?event.type[" ]' THEN '--set-event-type'
        WHEN problem ~ '^payload cannot' THEN '--payload-file, or --text to send it unchanged'
        WHEN problem ~ '^payload' THEN '--payload-file'
        WHEN problem ~ '^headers' THEN '--headers-file'
        ELSE '--remove-header or --headers-file' END;
END
$$;

COMMENT ON FUNCTION outbox_parse IS
    'Internal: the payload and headers to store, or the problem with its remedy';
