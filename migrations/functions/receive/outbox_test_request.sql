-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_test_request(
    aggregate_type text, aggregate_id text, event_type text, payload jsonb,
    message_headers jsonb DEFAULT '{}', secret text DEFAULT NULL, format text DEFAULT 'cloudevents',
    OUT body text, OUT headers jsonb)
LANGUAGE plpgsql
SET search_path FROM CURRENT AS $$
DECLARE
    own_source CONSTANT text :=
        coalesce((SELECT i.source FROM outbox_identity AS i WHERE i.one), outbox_audited_source());
    written CONSTANT text :=
        to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"');
    seconds CONSTANT text := floor(extract(epoch FROM clock_timestamp()));
    encoded CONSTANT text COLLATE "C" := rtrim(substring(secret FROM '^\s*whsec_(\S+)\s*$'), '=');
    binary_type CONSTANT text := message_headers ->> 'outbox-binary';
    problem text;
    producer_id text;
    row_id bigint;
    data text;
    is_json boolean := true;
    rest jsonb;
    attributes jsonb;
    name text;
    header record;
    request_id text;
    inner_key bytea;
    outer_key bytea;
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger AS t
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox')
        AND aggregate_type <> ALL (outbox_required_types())
    THEN
        RAISE EXCEPTION 'schema % is an outbox: call outbox_test_request in the schema of the inbox, or '
            'outbox_require_apply_for with this aggregate type',
            current_schema() USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    message_headers := coalesce(message_headers, '{}');
    problem := CASE
        WHEN num_nulls(aggregate_type, aggregate_id, event_type, payload) > 0
        THEN 'a type, the aggregate id or the payload is NULL: provide a value'
        WHEN (format IN ('cloudevents', 'payload')) IS NOT TRUE
        THEN 'the format is unknown: use cloudevents or payload'
        WHEN format = 'payload' AND binary_type IS NOT NULL
        THEN 'a binary body cannot be returned as text: use the format cloudevents'
        WHEN secret IS NOT NULL AND (encoded ~ '^[A-Za-z0-9+/]+$' AND length(encoded) % 4 <> 1) IS NOT TRUE
        THEN 'the secret is malformed: pass the one of the handler, whsec_ followed by Base64'
        ELSE coalesce(
            outbox_invalid_part(aggregate_type, aggregate_id, event_type, payload, message_headers, true),
            (outbox_excess(aggregate_type, event_type, payload, message_headers, false, NULL)).problem) END;
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'invalid_parameter_value';
    END IF;

    data := CASE message_headers ->> 'outbox:body' WHEN 'text' THEN payload #>> '{}' ELSE payload::text END;
    BEGIN
        PERFORM data::json;
    EXCEPTION WHEN invalid_text_representation THEN
        is_json := false;
    END;
    SELECT coalesce(jsonb_object_agg(h.key, coalesce(h.value, 'null')), '{}') INTO rest
    FROM jsonb_each_text(message_headers - 'outbox:body') AS h;

    -- As any INSERT does before it draws ids: advance them after a restart or a restore.
    INSERT INTO outbox (aggregate_id) SELECT '' WHERE false;
    producer_id := nextval(pg_get_serial_sequence('outbox', 'id'));
    -- Stored as done: no dispatcher sends it, and one that a test leaves unapplied blocks no other.
    -- So it needs no order guard, for which parallel tests would wait.
    PERFORM set_config('outbox.guarded', 'on', true);
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, status, done_at)
    VALUES (aggregate_type, aggregate_id, event_type, to_jsonb(data),
            rest || jsonb_build_object('outbox:body', 'text', 'outbox:source', 'test',
                                       'outbox:id', producer_id, 'outbox:time', written),
            'done', now())
    RETURNING id INTO row_id;
    PERFORM set_config('outbox.guarded', '', true);

    -- From here on, this follows the program's webhook. A test compares the two.
    rest := rest - 'outbox-binary';
    attributes := jsonb_build_object(
        'specversion', '1.0', 'id', producer_id, 'source', 'test', 'time', written,
        'type', event_type, 'subject', aggregate_id, 'aggregatetype', aggregate_type,
        'idempotencykey', own_source || '-' || row_id);
    headers := jsonb_build_object('idempotency-key', attributes -> 'idempotencykey');
    FOREACH name IN ARRAY ARRAY['traceparent', 'tracestate'] LOOP
        SELECT h.key, h.value INTO header FROM jsonb_each_text(rest) AS h
        WHERE lower(h.key COLLATE "C") = name AND length(h.value) <= 512
          AND h.value COLLATE "C" ~ CASE name WHEN 'tracestate' THEN '^[ -~]+$'
              ELSE '^(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}$' END
        ORDER BY h.key COLLATE "C" LIMIT 1;
        EXIT WHEN NOT FOUND;
        rest := rest - header.key;
        headers := headers || jsonb_build_object(name, header.value);
        attributes := attributes || jsonb_build_object(name, header.value);
    END LOOP;
    attributes := attributes || jsonb_build_object('headers', (
        SELECT concat('{', string_agg(to_json(h.key) || ':' || h.value::text, ','
                                      ORDER BY h.key COLLATE "C"), '}')
        FROM jsonb_each(rest) AS h));

    IF format = 'cloudevents' THEN
        SELECT concat('{', string_agg(to_json(a.key) || ':' || a.value::text, ','
                                      ORDER BY a.key COLLATE "C"),
                      CASE WHEN binary_type IS NOT NULL
                           THEN ',"datacontenttype":' || to_json(binary_type) || ',"data_base64":"'
                                || translate(encode(decode(data, 'base64'), 'base64'), E'\n', '') || '"'
                           WHEN is_json
                           THEN ',"datacontenttype":"application/json","data":' || data
                           ELSE ',"datacontenttype":"text/plain; charset=utf-8","data":' || to_json(data)
                      END, '}')
        INTO body FROM jsonb_each(attributes) AS a;
        headers := headers || '{"content-type": "application/cloudevents+json"}';
    ELSE
        body := data;
        SELECT headers || jsonb_object_agg('ce-' || a.key, outbox_percent_encode(a.value, ''))
               || jsonb_build_object('content-type', CASE WHEN is_json THEN 'application/json'
                                                          ELSE 'text/plain; charset=utf-8' END)
        INTO headers FROM jsonb_each_text(attributes) AS a;
    END IF;

    request_id := outbox_percent_encode(own_source, '.') || '-' || row_id;
    headers := headers || jsonb_build_object('webhook-id', request_id, 'webhook-timestamp', seconds);
    IF secret IS NOT NULL THEN
        -- HMAC-SHA256 (RFC 2104), since pgcrypto may not be installed.
        inner_key := decode(rpad(encoded, (length(encoded) + 3) / 4 * 4, '='), 'base64');
        IF length(inner_key) > 64 THEN
            inner_key := sha256(inner_key);
        END IF;
        inner_key := inner_key || decode(repeat('00', 64 - length(inner_key)), 'hex');
        outer_key := inner_key;
        FOR place IN 0..63 LOOP
            inner_key := set_byte(inner_key, place, get_byte(inner_key, place) # 54);
            outer_key := set_byte(outer_key, place, get_byte(outer_key, place) # 92);
        END LOOP;
        headers := headers || jsonb_build_object('webhook-signature', 'v1,' || encode(sha256(
            outer_key || sha256(inner_key || convert_to(concat_ws('.', request_id, seconds, body), 'UTF8'))
        ), 'base64'));
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_test_request IS
    'For tests: stores an event in this inbox, and returns the request that a handler would get';
