-- This function says which name, value or character of a message SQS would refuse.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_invalid_part(
    aggregate_type text, aggregate_id text, event_type text, payload jsonb, headers jsonb,
    ordered boolean)
RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    -- SQS allows the characters of XML 1.0.
    no_character CONSTANT text := '[\u0001-\u0008\u000B\u000C\u000E-\u001F\uFFFE\uFFFF]';
    longest CONSTANT integer := CASE WHEN ordered THEN 128 ELSE 108 END;
    body text;
    header record;
BEGIN
    IF aggregate_type = '' THEN RETURN 'aggregate_type is empty: provide a value'; END IF;
    IF aggregate_id = '' THEN RETURN 'aggregate_id is empty: provide a value'; END IF;
    IF event_type = '' THEN RETURN 'event_type is empty: provide a value'; END IF;
    IF aggregate_id COLLATE "C" ~ '[^!-~]' THEN
        RETURN format(
            'aggregate_id contains ''%s'': SQS allows only ASCII letters, digits and punctuation',
            substring(aggregate_id COLLATE "C" FROM '[^!-~]'));
    END IF;
    IF length(aggregate_id) > longest THEN
        RETURN format(
            'aggregate_id has %s characters: SQS requires a message group id of 1 to 128%s',
            length(aggregate_id),
            CASE WHEN NOT ordered THEN ', of which an unordered message needs 20 for its own id' END);
    END IF;
    IF headers ->> 'outbox:body' = 'text' THEN
        IF jsonb_typeof(payload) <> 'string' THEN
            RETURN 'a text body must be a JSON string: pass to_jsonb(body::text)';
        END IF;
        body := payload #>> '{}';
        headers := headers - 'outbox:body';
        IF body = '' THEN RETURN 'payload is empty: provide a value'; END IF;
        IF body COLLATE "C" ~ no_character THEN
            RETURN 'payload contains a control character, U+FFFE or U+FFFF: SQS does not allow it';
        END IF;
    ELSIF headers ? 'outbox-binary' AND jsonb_typeof(payload) IN ('number', 'boolean', 'null') THEN
        RETURN 'header name "outbox-binary" marks a binary body, so this payload would be read as Base64: rename it';
    ELSE
        body := payload::text;
        IF body COLLATE "C" ~ '[\uFFFE\uFFFF]' THEN
            RETURN 'payload contains U+FFFE or U+FFFF: SQS does not allow this character';
        END IF;
    END IF;
    IF event_type ~ no_character THEN
        RETURN 'attribute "event-type" contains a character that SQS does not allow';
    END IF;
    IF aggregate_type ~ no_character THEN
        RETURN 'attribute "aggregate-type" contains a character that SQS does not allow';
    END IF;
    IF headers <> '{}' THEN
        IF jsonb_typeof(headers) <> 'object' THEN
            RETURN 'headers must be a JSON object: write {"name": "value"}';
        END IF;
        FOR header IN
            SELECT h.name, coalesce(h.value #>> '{}', 'null') AS value
            FROM jsonb_each(headers) AS h (name, value)
            ORDER BY h.name COLLATE "C"
        LOOP
            IF header.name !~ '^[A-Za-z0-9_.-]+$' OR length(header.name) > 256
                OR header.name ~* '^(aws|amazon)\.' OR header.name ~ '^\.|\.$|\.\.'
                OR header.name IN ('outbox-id', 'event-type', 'aggregate-type') THEN
                RETURN format('header name "%s" is invalid in SQS, or reserved by the outbox',
                              left(header.name, 64));
            END IF;
            IF header.value = '' THEN
                RETURN format('attribute "%s" is empty: SQS requires at least 1 character', header.name);
            END IF;
            IF header.value ~ no_character THEN
                RETURN format('attribute "%s" contains a character that SQS does not allow', header.name);
            END IF;
        END LOOP;
    END IF;
    RETURN NULL;
END
$$;
