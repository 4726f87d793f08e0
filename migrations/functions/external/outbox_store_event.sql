-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_event(
    source text, id text, aggregate_type text, aggregate_id text, event_type text, body text)
RETURNS bigint LANGUAGE plpgsql AS $$
<<event>>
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
    digest bytea;
    is_new boolean;
    message_id bigint;
BEGIN
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'invalid_parameter_value';
    END IF;
    -- The digest leaves the body out, since a provider's retry can have a new delivery counter.
    digest := sha256(convert_to(jsonb_build_array(source, aggregate_type, event_type)::text,
                                getdatabaseencoding()));
    SELECT s.stored + s.gated > 0 INTO is_new FROM outbox_store(
        ARRAY[source], ARRAY[id], '{NULL}', ARRAY[aggregate_type], ARRAY[aggregate_id], ARRAY[event_type],
        ARRAY[body], ARRAY['{}'::jsonb], are_external => true, digests => ARRAY[digest]) AS s;

    -- An erased event has no digest, so nothing of its repeats is kept. OFFSET 0 selects the index by id.
    SELECT known.message_id INTO message_id
    FROM (SELECT r.* FROM outbox_received AS r WHERE r.producer_id = id OFFSET 0) AS known
    WHERE (known.source, known.aggregate_id, known.digest)
        = (outbox_store_event.source, outbox_store_event.aggregate_id, event.digest)
    ORDER BY known.message_id DESC LIMIT 1;
    IF is_new THEN
        UPDATE outbox_received_traits AS t SET external_hash = sha256(convert_to(body, getdatabaseencoding()))
        WHERE t.message_id = event.message_id;
        RETURN message_id;
    ELSIF message_id IS NOT NULL THEN
        PERFORM outbox_store_repeat(message_id, body);
    END IF;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_store_event IS
    'Internal: validates and stores an external event. Returns its row id, or NULL for a repeat';
