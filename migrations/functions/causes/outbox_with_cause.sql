-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_with_cause(headers jsonb, cause text) RETURNS jsonb
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF cause IS NULL OR jsonb_typeof(headers) IS DISTINCT FROM 'object' THEN
        RETURN headers;
    ELSIF headers <> '{}' THEN
        IF (SELECT count(*) >= 7 FROM jsonb_object_keys(headers - 'outbox-cause') AS h (name)
            WHERE NOT starts_with(h.name, 'outbox:')
              AND lower(h.name COLLATE "C") NOT IN ('traceparent', 'tracestate'))
        THEN
            RETURN headers;
        END IF;
    END IF;
    RETURN headers || jsonb_build_object('outbox-cause', cause);
END
$$;

COMMENT ON FUNCTION outbox_with_cause IS
    'Internal: sets the header outbox-cause, unless there are 7 others beside the trace';
