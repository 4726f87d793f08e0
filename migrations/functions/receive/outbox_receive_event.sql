-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_receive_event(
    source text, id text, aggregate_type text, aggregate_id text, event_type text, body text)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    problem CONSTANT text := CASE
        WHEN num_nulls(source, id, aggregate_type, aggregate_id, event_type, body) > 0
        THEN 'an argument is NULL: provide a value for each'
        WHEN length(source) > 100 OR source COLLATE "C" !~ '^[A-Za-z0-9_.-]+$'
        THEN 'the source is invalid: name the provider with up to 100 letters, digits, _, . and -'
        -- What a missing field becomes in a template would make all events repeats of the first.
        WHEN length(id) > 128 OR btrim(id) IN ('', 'null', 'undefined', 'None', '<nil>')
        THEN 'the id is missing or too long: pass the provider''s id of the event, up to 128 characters'
        WHEN '' IN (aggregate_type, aggregate_id, event_type)
          OR greatest(length(aggregate_type), length(aggregate_id), length(event_type)) > 256
        THEN 'a type or the aggregate id is empty or too long: use 1 to 256 characters'
        WHEN octet_length(body) > 1048576
        THEN 'the body exceeds 1 MiB: store it elsewhere, and pass a reference' END;
BEGIN
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'invalid_parameter_value';
    END IF;
    -- The digest leaves the body out, since a provider's retry can have a new delivery counter.
    RETURN (SELECT s.stored + s.gated > 0 FROM outbox_store(
        ARRAY[source], ARRAY[id], '{NULL}', ARRAY[aggregate_type], ARRAY[aggregate_id], ARRAY[event_type],
        ARRAY[body], ARRAY['{}'::jsonb], are_external => true,
        digests => ARRAY[sha256(convert_to(jsonb_build_array(source, aggregate_type, event_type)::text,
                                           getdatabaseencoding()))]) AS s);
END
$$;

COMMENT ON FUNCTION outbox_receive_event IS
    'Stores an event from outside in an inbox. Returns false for a repeat of its source and id';
