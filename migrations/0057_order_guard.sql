-- Every plain INSERT takes the order guard, and a prepared transaction keeps its guard in a crash.
-- It empties outbox_guard, and rewrites no other table.

-- Some producers lock the guard's table first, and others outbox. Waiting for one lock while holding the other
-- could make PostgreSQL cancel a producer. So that wait is short, and the next try takes the other order.
DO $$
DECLARE
    patience CONSTANT text := current_setting('lock_timeout');
    locks text[] := ARRAY['LOCK outbox_guard IN ACCESS EXCLUSIVE MODE', 'LOCK outbox IN SHARE ROW EXCLUSIVE MODE'];
    has_first boolean;
BEGIN
    FOR try IN 1 .. 20 LOOP
        has_first := false;
        BEGIN
            EXECUTE locks[1];
            has_first := true;
            PERFORM set_config('lock_timeout', '50ms', true);
            EXECUTE locks[2];
            PERFORM set_config('lock_timeout', patience, true);
            EXIT;
        EXCEPTION WHEN lock_not_available THEN
            IF try = 20 OR NOT has_first THEN
                RAISE;
            END IF;
            locks := ARRAY[locks[2], locks[1]];
        END;
    END LOOP;
END
$$;

-- A crash empties an unlogged table, but keeps prepared transactions. Nobody locks a row now, so none is needed.
TRUNCATE outbox_guard;
ALTER TABLE outbox_guard SET LOGGED;

CREATE OR REPLACE TRIGGER outbox_guard BEFORE INSERT ON outbox FOR EACH ROW
    WHEN (NEW.ordered AND current_setting('outbox.guarded', true) IS DISTINCT FROM 'on')
    EXECUTE FUNCTION outbox_guard_insert();

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- Without the order guard, an outbox's message can commit after a later one of its aggregate was
-- applied. As with a late arrival in an inbox, only an operator can admit it (P10).
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_admits_late(wanted bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = wanted)
        OR (SELECT o.status FROM outbox AS o WHERE o.id = wanted) = 'done'
    THEN
        RETURN false;
    ELSIF NOT EXISTS (SELECT FROM outbox_audit AS a
                      WHERE a.kind = 'message' AND a.name = wanted::text
                        AND a.action IN ('retry', 'reschedule')) THEN
        PERFORM outbox_apply_reject(wanted, 'was committed after a later message of its aggregate was '
            'applied: retry it to apply it out of order, or skip it. `outbox migrate` restores the order guard');
    END IF;
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_apply_admits_late IS
    'Internal: false for a duplicate, true for a late message that an operator has retried; else it fails';

-- The guard row of a new aggregate is uncommitted while it is held, so no other session can
-- read its key. Therefore a producer shows the key in its application_name while it takes the
-- guard, as `guard: KEY | NAME`, and src/inspect/sql/guard_waits.sql reads it there.
--
-- The cast to `name` cuts the text to 63 bytes, for which set_config would send a notice. The
-- assignments to `setting` cost less than PERFORM, and these few lines less than a function call.
--
-- Execute: producer
CREATE OR REPLACE FUNCTION outbox_enqueue(
    aggregate_type text, aggregate_id text, event_type text, payload jsonb,
    headers jsonb DEFAULT '{}', available_at timestamptz DEFAULT now(), ordered boolean DEFAULT true)
RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER AS $$
#variable_conflict use_column
DECLARE
    body CONSTANT text COLLATE "C" := payload;
    refusal text;
    new_id bigint;
    application name;
    setting text;
BEGIN
    IF (headers = '{}' AND octet_length(aggregate_id) <= 108
        AND (aggregate_id || ' ' || aggregate_type || ' ' || event_type) COLLATE "C"
            ~ '^[!-~]+ [!-~]+ [!-~]+$'
        AND octet_length(body || aggregate_type || event_type) < 1000000
        AND body !~ '[\uFFFE\uFFFF]') IS NOT TRUE
    THEN
        refusal := outbox_refusal(aggregate_type, aggregate_id, event_type, payload, headers, ordered);
        IF refusal IS NOT NULL THEN
            RAISE EXCEPTION '%', refusal USING ERRCODE = 'check_violation';
        END IF;
    END IF;
    IF ordered THEN
        application := current_setting('application_name');
        setting := set_config('application_name',
            ('guard: ' || aggregate_id || ' | ' || application::text)::name, true);
        IF current_setting('lock_timeout') = '0' THEN
            INSERT INTO outbox_guard (aggregate_id) VALUES (outbox_enqueue.aggregate_id)
            ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
        ELSE
            PERFORM outbox_guard_in_time(aggregate_id);
        END IF;
        setting := set_config('application_name', application, true);
    END IF;
    setting := set_config('outbox.guarded', 'on', true);
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at,
                        ordered)
    VALUES (outbox_enqueue.aggregate_type, outbox_enqueue.aggregate_id, outbox_enqueue.event_type,
            outbox_enqueue.payload, outbox_enqueue.headers, outbox_enqueue.available_at,
            outbox_enqueue.ordered)
    RETURNING id INTO new_id;
    setting := set_config('outbox.guarded', '', true);
    RETURN new_id;
END
$$;

COMMENT ON FUNCTION outbox_enqueue IS
    'Writes one message in the transaction of the caller, after the checks and under the order guard; returns its id. Runs with the rights of its owner: grant EXECUTE to producers';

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

-- This trigger function takes the order guard for a plain INSERT.
--
-- Whoever has taken the guard already turns the setting outbox.guarded on for their INSERT, and off
-- after it. The trigger's condition then skips this function.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_guard_insert() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    application name;
    setting text;
BEGIN
    -- An id that was drawn for this row is the last one that this session has drawn. Any other was given.
    BEGIN
        IF NEW.id <> currval(ids) THEN
            RETURN NEW;
        END IF;
    EXCEPTION WHEN object_not_in_prerequisite_state THEN
        -- it has drawn none
        RETURN NEW;
    END;
    application := current_setting('application_name');
    setting := set_config('application_name',
        ('guard: ' || NEW.aggregate_id || ' | ' || application::text)::name, true);
    IF current_setting('lock_timeout') = '0' THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (NEW.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    ELSE
        PERFORM outbox_guard_in_time(NEW.aggregate_id);
    END IF;
    setting := set_config('application_name', application, true);
    -- The id was drawn before the guard was taken, so the guard's last holder may have a higher one.
    IF NEW.id <> pg_sequence_last_value(ids) THEN
        NEW.id := nextval(ids);
    END IF;
    RETURN NEW;
END
$$;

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

-- In an inbox, the copy gets an id that its producer cannot use, which ends in `label`.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_append_copy(m outbox, label bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    copy_id bigint;
    setting text;
BEGIN
    IF m.ordered THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (m.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    ELSE
        -- The trigger outbox_unordered appends the new id.
        m.aggregate_id := regexp_replace(m.aggregate_id, '#[0-9]+$', '');
    END IF;
    m.headers := m.headers - 'outbox-cause' || jsonb_strip_nulls(jsonb_build_object(
        'outbox-original-id', coalesce(m.headers ->> 'outbox:id', m.id::text),
        'outbox:id', (m.headers ->> 'outbox:id') || '-again-' || label));
    setting := set_config('outbox.guarded', 'on', true);
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, ordered)
    VALUES (m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, m.ordered)
    RETURNING id INTO copy_id;
    setting := set_config('outbox.guarded', '', true);
    INSERT INTO outbox_received (message_id, source, producer_id, aggregate_id, digest)
    SELECT copy_id, r.source, m.headers ->> 'outbox:id', r.aggregate_id, r.digest
    FROM outbox_received AS r WHERE r.message_id = m.id;
    RETURN copy_id;
END
$$;

COMMENT ON FUNCTION outbox_append_copy IS
    'Internal: appends a copy of a message to its aggregate, and returns the id';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_insert(messages outbox_incoming[]) RETURNS integer
LANGUAGE plpgsql AS $$
DECLARE
    gates integer := 0;
    setting text;
BEGIN
    setting := set_config('outbox.guarded', 'on', true);
    INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, headers,
                        last_error, error_code, status, died_at, newest_at_death)
    OVERRIDING SYSTEM VALUE
    SELECT m.id, m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers,
           m.last_error, m.error_code, CASE WHEN m.last_error IS NULL THEN 'pending' ELSE 'dead' END,
           CASE WHEN m.last_error IS NOT NULL THEN now() END,
           CASE WHEN m.last_error IS NOT NULL THEN 0 END
    FROM unnest(messages) AS m;
    setting := set_config('outbox.guarded', '', true);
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
        outbox_append_copy, outbox_apply_admits_late, outbox_enqueue, outbox_enqueue_or_gate,
        outbox_guard_insert, outbox_store_insert, outbox_test_request}';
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
