-- This function says whether a message has too many headers or bytes, and which options of
-- `outbox replace` correct that. It counts as src/validation does.
--
-- Of SQS's ten attributes, three are always the outbox's. The link to the predecessor takes another,
-- and so does outbox-cause in a handler. `handling` is the setting outbox.cause, if that header is
-- still to be added. Trace headers do not count, since the dispatcher drops them to make room.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_excess(
    aggregate_type text, event_type text, payload jsonb, headers jsonb, needs_link boolean,
    handling text, OUT problem text, OUT options text)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    cause_name CONSTANT text :=
        (nullif(handling, '')::jsonb ->> 'source') || (nullif(handling, '')::jsonb ->> 'id');
    is_text CONSTANT boolean := headers ->> 'outbox:body' = 'text';
    -- 67 bytes: the names and types of the outbox's three attributes, and an id of 16 digits.
    size bigint := 67::bigint + octet_length(event_type) + octet_length(aggregate_type)
        + octet_length(CASE WHEN is_text THEN payload #>> '{}' ELSE payload::text END);
    most integer := 7;
    own integer := 0;
BEGIN
    IF needs_link THEN
        most := most - 1;
        size := size + 512;
    END IF;
    IF cause_name IS NOT NULL THEN
        most := most - 1;
        -- An upper bound: percent-encoding can triple the name.
        size := size + 128 + 3 * octet_length(cause_name);
    END IF;

    IF headers <> '{}' AND jsonb_typeof(headers) = 'object' THEN
        SELECT count(*) FILTER (WHERE lower(h.name COLLATE "C") NOT IN ('traceparent', 'tracestate')),
               size + coalesce(sum(octet_length(h.name) + length('String')
                                   + octet_length(coalesce(h.value, 'null'))), 0)
        INTO own, size
        FROM jsonb_each_text(headers) AS h (name, value)
        WHERE h.name <> 'outbox:body' AND (h.name <> 'outbox-cause' OR cause_name IS NULL);
    END IF;

    IF own > most THEN
        problem := format('%s headers: SQS has room for %s, beside the outbox''s own attributes', own,
                          CASE WHEN cause_name IS NULL THEN '6, or 7 in an unordered message'
                               ELSE '5 in a handler, or 6 in an unordered message' END)
                   || '; move the others into the payload';
        options := '--remove-header or --headers-file';
    ELSIF size > 1048576 THEN
        problem := format('at least %s bytes with attributes: the SQS maximum is 1048576; '
                          'store the payload elsewhere and send a reference', size);
        options := '--payload-file';
    END IF;
END
$$;
