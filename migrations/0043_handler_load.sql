-- Lets `outbox status` show each handler's concurrency limit and bottleneck, and stores the kinds
-- of a gate as codes. It neither scans nor rewrites a table.

ALTER TABLE outbox_destination ADD COLUMN handlers jsonb;
COMMENT ON COLUMN outbox_destination.handlers IS
    'For a dispatcher: the concurrency limit of each of its handlers, and what their messages wait for';

-- The codes of the reasons in last_error, separated by commas.
ALTER TYPE outbox_incoming ADD ATTRIBUTE error_code text;

COMMENT ON COLUMN outbox.error_code IS
    'The kind of the last failure, or the kinds of gate that the message was stored with; NULL if there is none, or if an older version wrote it';

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- Execute: producer
CREATE OR REPLACE FUNCTION outbox_enqueue_or_gate(
    aggregate_type text, aggregate_id text, event_type text, payload text, headers text,
    available_at timestamptz, ordered boolean, is_text boolean, problem text DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    -- Arguments inherit the collation of the caller's columns, which may not support patterns.
    key text COLLATE "default" := nullif(aggregate_id COLLATE "C", '');
    is_ordered boolean := coalesce(ordered, true);
    due timestamptz := coalesce(available_at, now());
    parsed record;
    error text;
    codes text;
    new_id bigint;
    application name;
    setting text;
BEGIN
    parsed := outbox_parse(
        aggregate_type COLLATE "default", coalesce(key, CASE WHEN NOT is_ordered THEN 'no-key' END),
        event_type, payload, headers, '{}', is_ordered, is_text);
    error := 'InvalidContent: ' || coalesce(
        left(problem, 400) || '; correct it with `outbox replace` and --payload-file'
            || CASE WHEN key IS NULL AND is_ordered THEN ' and --set-aggregate-id' ELSE '' END,
        parsed.problem);
    IF error IS NOT NULL THEN
        codes := 'InvalidContent';
        parsed.payload := 'null'::jsonb;
        parsed.headers := '{"outbox:body": "invalid"}'::jsonb;
    END IF;
    IF due < '0001-01-01 00:00:00+00' OR due >= '10000-01-01 00:00:00+00' THEN
        due := now();
        codes := concat_ws(',', codes, 'InvalidTime');
        error := concat_ws('. ', error, 'InvalidTime: available_at is outside the years 1 to 9999: '
                                        '`outbox retry` or `replace` sends the message now');
    END IF;

    IF key IS NULL THEN
        -- The trigger outbox_unordered appends the id.
        key := 'no-key';
        is_ordered := false;
    ELSIF length(key) > 256 THEN
        -- Fits an index entry, stays invalid, and keeps equal keys in one aggregate.
        key := left(key, 128) || '...' || md5(key);
    END IF;
    IF is_ordered THEN
        application := current_setting('application_name');
        setting := set_config('application_name',
            ('guard: ' || key || ' | ' || application::text)::name, true);
        IF current_setting('lock_timeout') = '0' THEN
            INSERT INTO outbox_guard (aggregate_id) VALUES (key)
            ON CONFLICT ON CONSTRAINT outbox_guard_pkey
            DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
        ELSE
            PERFORM outbox_guard_in_time(key);
        END IF;
        setting := set_config('application_name', application, true);
    END IF;

    IF error IS NULL THEN
        INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers,
                            available_at, ordered)
        VALUES (aggregate_type, key, event_type, parsed.payload, parsed.headers, due, is_ordered)
        RETURNING id INTO new_id;
        RETURN new_id;
    END IF;

    -- newest_at_death is 0: nothing can have overtaken a message that was never pending.
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at,
                        ordered, status, last_error, error_code, died_at, newest_at_death)
    VALUES (coalesce(nullif(left(aggregate_type, 1048576), ''), '(missing)'), key,
            coalesce(nullif(left(event_type, 1048576), ''), '(missing)'),
            parsed.payload, parsed.headers, due, is_ordered, 'dead', error, codes, now(), 0)
    RETURNING id INTO new_id;
    INSERT INTO outbox_replaced (message_id, audit_id, original_payload, original_headers,
                                 original_fields)
    VALUES (new_id, 0, payload, headers, jsonb_build_object(
        'aggregate_type', left(aggregate_type, 1048576), 'aggregate_id', left(aggregate_id, 1048576),
        'event_type', left(event_type, 1048576), 'available_at', available_at,
        'ordered', coalesce(ordered, true), 'is_text', coalesce(is_text, false),
        'problem', left(problem, 1000)));
    RETURN new_id;
END
$$;

COMMENT ON FUNCTION outbox_enqueue_or_gate IS
    'Like outbox_enqueue, but a message that cannot be sent becomes a gate instead of an error';

-- With `"status": "pending"` among its changes, a repair accepts a pending message.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_repair(
    gate_id bigint, gate_version bigint, changes jsonb, operator_name text, why text,
    is_dry_run boolean, OUT repaired bigint[], OUT problem text)
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    gate outbox;
    was outbox;
    fixed outbox;
    result record;
    target text := changes ->> 'aggregate_id';
    expected_status CONSTANT text :=
        CASE changes ->> 'status' WHEN 'pending' THEN 'pending' ELSE 'dead' END;
    next_id bigint;
    entry bigint;
    time_error text;
    time_code text;
BEGIN
    repaired := '{}';
    IF NOT is_dry_run THEN
        IF length(target) <= 128 THEN
            PERFORM outbox_guard_in_time(target);
        END IF;
        PERFORM FROM outbox AS o WHERE o.id = gate_id FOR UPDATE;
    END IF;
    SELECT * INTO gate FROM outbox AS o WHERE o.id = gate_id;
    IF (gate.status, gate.lease_version) IS DISTINCT FROM (expected_status, gate_version) THEN
        RETURN;
    END IF;
    result := outbox_repaired(gate, changes);
    target := nullif((result.stored).aggregate_id, gate.aggregate_id);
    IF target IS NOT NULL THEN
        -- Read before the check below, so that a message committed in between does not move.
        repaired := ARRAY(
            SELECT o.id FROM outbox AS o
            WHERE (o.aggregate_id, o.id) > (gate.aggregate_id, gate.id)
              AND (o.aggregate_id, o.id) <= (gate.aggregate_id, 9223372036854775807)
              AND o.status IN ('pending', 'processing', 'dead')
            ORDER BY o.aggregate_id, o.id);
        problem := outbox_move_refusal(gate, target);
    END IF;
    problem := coalesce(result.problem, problem);
    repaired := CASE WHEN problem IS NULL THEN gate_id || repaired ELSE '{}' END;
    IF is_dry_run THEN
        RETURN;
    END IF;

    FOREACH next_id IN ARRAY repaired LOOP
        SELECT * INTO was FROM outbox AS o WHERE o.id = next_id FOR UPDATE;
        CONTINUE WHEN NOT FOUND OR was.status = 'done';
        IF was.id <> gate_id THEN
            result := outbox_repaired(was, jsonb_build_object('aggregate_id', target));
            -- An infinite delay may mean "never", which needs its own decision.
            -- A gate from before schema 43 has no code, so its error decides.
            time_error := CASE
                WHEN was.lease_version = 0
                     AND coalesce('InvalidTime' = ANY (string_to_array(was.error_code, ',')), true)
                THEN substring(was.last_error FROM 'InvalidTime: .*') END;
            time_code := CASE WHEN time_error IS NOT NULL THEN 'InvalidTime' END;
        END IF;
        IF result.problem IS NULL THEN
            fixed := result.stored;
            UPDATE outbox AS o
            SET aggregate_type = fixed.aggregate_type, aggregate_id = fixed.aggregate_id,
                event_type = fixed.event_type, payload = fixed.payload, headers = fixed.headers,
                ordered = fixed.ordered, parked = false, attempts = 0,
                -- A backoff ends, but not a producer's delay.
                available_at = CASE WHEN o.status = 'pending' AND o.last_error IS NOT NULL THEN now()
                                    ELSE greatest(o.available_at, now()) END,
                last_error = time_error,
                error_code = CASE WHEN o.lease_version = 0 THEN time_code ELSE o.error_code END,
                status = CASE WHEN time_error IS NULL THEN 'pending' ELSE o.status END,
                died_at = CASE WHEN time_error IS NOT NULL THEN o.died_at END
            WHERE o.id = was.id
            RETURNING * INTO fixed;
        ELSE
            UPDATE outbox AS o
            SET aggregate_id = target, parked = false,
                last_error = CASE WHEN o.headers ->> 'outbox:body' = 'invalid'
                                  THEN concat_ws('. ', 'InvalidContent: ' || result.problem, time_error)
                                  ELSE o.last_error END
            WHERE o.id = was.id
            RETURNING * INTO fixed;
        END IF;
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'replace', 'message', was.id::text, fixed.aggregate_id, why,
                jsonb_build_object(
                    'status', was.status, 'attempts', was.attempts, 'last_error', was.last_error,
                    'died_at', was.died_at, 'size_bytes', was.size_bytes,
                    'aggregate_type', was.aggregate_type, 'aggregate_id', was.aggregate_id,
                    'event_type', was.event_type),
                jsonb_build_object(
                    'status', fixed.status, 'attempts', fixed.attempts, 'size_bytes', fixed.size_bytes,
                    'aggregate_type', fixed.aggregate_type, 'aggregate_id', fixed.aggregate_id,
                    'event_type', fixed.event_type))
        RETURNING id INTO entry;
        IF was.id = gate_id AND coalesce(was.headers ->> 'outbox:body', 'text') = 'text' THEN
            INSERT INTO outbox_replaced (message_id, audit_id, payload, headers)
            VALUES (was.id, entry, was.payload, was.headers);
        END IF;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_repair IS
    'For `outbox replace`: changes a dead message, if the result can be sent and keeps the order';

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

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_insert(messages outbox_incoming[]) RETURNS integer
LANGUAGE plpgsql AS $$
DECLARE
    gates integer := 0;
BEGIN
    INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, headers,
                        last_error, error_code, status, died_at, newest_at_death)
    OVERRIDING SYSTEM VALUE
    SELECT m.id, m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers,
           m.last_error, m.error_code, CASE WHEN m.last_error IS NULL THEN 'pending' ELSE 'dead' END,
           CASE WHEN m.last_error IS NOT NULL THEN now() END,
           CASE WHEN m.last_error IS NOT NULL THEN 0 END
    FROM unnest(messages) AS m;
    FOR place IN 1 .. cardinality(messages) LOOP
        gates := gates + (messages[place].last_error IS NOT NULL)::integer;
    END LOOP;
    RETURN gates;
END
$$;

COMMENT ON FUNCTION outbox_store_insert IS
    'Internal: inserts admitted messages, and returns how many of them are gates';

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{}';
    replaced CONSTANT name[] := '{
        outbox_enqueue_or_gate, outbox_repair, outbox_store_gate, outbox_store_insert}';
    name text;
BEGIN
    FOREACH name IN ARRAY created LOOP
        EXECUTE format('ALTER FUNCTION %I OWNER TO %s', name, owner);
    END LOOP;
    FOR name IN
        SELECT p.proname FROM pg_proc AS p
        WHERE p.pronamespace = schema AND p.proname = ANY (created || replaced)
          AND (p.prosecdef OR p.proconfig::text LIKE '%search_path=%')
    LOOP
        EXECUTE format('ALTER FUNCTION %I SET search_path = %s, pg_temp', name, schema);
    END LOOP;
END
$$;
