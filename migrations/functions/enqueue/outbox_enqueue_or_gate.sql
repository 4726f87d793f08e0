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
    excess record;
    error text;
    codes text;
    new_id bigint;
    application name;
    setting text;
BEGIN
    parsed := outbox_parse(
        aggregate_type COLLATE "default", coalesce(key, CASE WHEN NOT is_ordered THEN 'no-key' END),
        event_type, payload, headers, '{}', is_ordered, is_text);
    excess := outbox_excess(aggregate_type, event_type, parsed.payload, parsed.headers, is_ordered,
                            current_setting('outbox.cause', true));
    error := 'InvalidContent: ' || coalesce(
        left(problem, 400) || '; correct it with `outbox replace` and --payload-file'
            || CASE WHEN key IS NULL AND is_ordered THEN ' and --set-aggregate-id' ELSE '' END,
        parsed.problem,
        excess.problem || '; correct it with `outbox replace` and ' || excess.options);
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

    setting := set_config('outbox.guarded', 'on', true);
    IF error IS NULL THEN
        INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers,
                            available_at, ordered)
        VALUES (aggregate_type, key, event_type, parsed.payload, parsed.headers, due, is_ordered)
        RETURNING id INTO new_id;
        setting := set_config('outbox.guarded', '', true);
        RETURN new_id;
    END IF;

    -- newest_at_death is 0: nothing can have overtaken a message that was never pending.
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at,
                        ordered, status, last_error, error_code, died_at, newest_at_death)
    VALUES (coalesce(nullif(left(aggregate_type, 1048576), ''), '(missing)'), key,
            coalesce(nullif(left(event_type, 1048576), ''), '(missing)'),
            parsed.payload, parsed.headers, due, is_ordered, 'dead', error, codes, now(), 0)
    RETURNING id INTO new_id;
    setting := set_config('outbox.guarded', '', true);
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
