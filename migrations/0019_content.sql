-- Text bodies, invalid messages that become gates, their repair, and erasure.
-- PostgreSQL 15 to 18. Neither scans nor rewrites outbox. Reads outbox_replaced once.

-- 1. The reserved header "outbox:body" says what `payload` holds:
--   absent     the body, as JSON
--   "text"     the body, as the content of a JSON string
--   "invalid"  a placeholder; what the producer wrote is in outbox_replaced
--   "erased"   a placeholder
-- Constraints enforce this, so that older programs and manual updates cannot send a placeholder.
ALTER TABLE outbox ADD CONSTRAINT outbox_placeholder_not_sent
    CHECK (headers ->> 'outbox:body' = 'text' OR status IN ('dead', 'done')) NOT VALID;

-- The original of an invalid message is its first archived version, with audit_id 0. So the
-- privileges on archived contents cover it.
--
-- An older `outbox replace` would drop the reserved header along with the others, and the body
-- would be sent in quotes. The row that it archives then violates the constraint.
ALTER TABLE outbox_replaced
    ADD COLUMN original_fields jsonb,
    ADD COLUMN original_payload text,
    ADD COLUMN original_headers text,
    ADD CONSTRAINT outbox_replaced_needs_newer_program CHECK (
        headers ->> 'outbox:body' IS NULL
        OR headers ->> 'outbox:body' = 'text' AND payload IS NOT NULL) NOT VALID;

COMMENT ON COLUMN outbox_replaced.original_fields IS
    'With audit_id 0: the other arguments of outbox_enqueue_or_gate';
COMMENT ON COLUMN outbox_replaced.original_payload IS 'With audit_id 0: the payload as written';
COMMENT ON COLUMN outbox_replaced.original_headers IS 'With audit_id 0: the headers as written';

-- 2. Validation. New: text bodies, and the size as src/publisher/preflight.rs counts it.
CREATE OR REPLACE FUNCTION outbox_refusal(
    aggregate_type text, aggregate_id text, event_type text, payload jsonb, headers jsonb,
    ordered boolean)
RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    -- SQS allows the characters of XML 1.0.
    no_character CONSTANT text := '[\u0001-\u0008\u000B\u000C\u000E-\u001F\uFFFE\uFFFF]';
    longest CONSTANT integer := CASE WHEN ordered THEN 128 ELSE 108 END;
    body text;
    size bigint;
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
    -- 67 bytes: the names and types of the outbox's three attributes, and an id of 16 digits.
    size := 67::bigint + octet_length(body) + octet_length(event_type) + octet_length(aggregate_type);
    IF headers <> '{}' THEN
        IF jsonb_typeof(headers) <> 'object' THEN
            RETURN 'headers must be a JSON object: write {"name": "value"}';
        END IF;
        IF (SELECT count(*) > 7 FROM jsonb_object_keys(headers)) THEN
            RETURN format('%s headers: SQS allows 10 attributes, and the outbox uses 3',
                          (SELECT count(*) FROM jsonb_object_keys(headers)));
        END IF;
        FOR header IN
            SELECT h.name, coalesce(h.value #>> '{}', 'null') AS value
            FROM jsonb_each(headers) AS h (name, value)
            ORDER BY h.name COLLATE "C"
        LOOP
            size := size + octet_length(header.name) + length('String') + octet_length(header.value);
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
    IF size > 1048576 THEN
        RETURN format('at least %s bytes with attributes: the SQS maximum is 1048576; '
                      'store the payload elsewhere and send a reference', size);
    END IF;
    RETURN NULL;
END
$$;

-- Writes nothing, so its EXCEPTION block is never assigned a subtransaction id.
CREATE FUNCTION outbox_parse(
    aggregate_type text, aggregate_id text, event_type text, raw_payload text, raw_headers text,
    without_headers text[], ordered boolean, is_text boolean,
    OUT payload jsonb, OUT headers jsonb, OUT problem text)
LANGUAGE plpgsql STABLE AS $$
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
        problem := coalesce(problem, outbox_refusal(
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
        WHEN problem ~ '^(payload|at least)' THEN '--payload-file'
        WHEN problem ~ '^headers' THEN '--headers-file'
        ELSE '--remove-header or --headers-file' END;
END
$$;

COMMENT ON FUNCTION outbox_parse IS
    'Internal: the payload and headers to store, or the problem with its remedy';

-- 3. Enqueueing that no content can fail.
CREATE FUNCTION outbox_enqueue_or_gate(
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
    new_id bigint;
BEGIN
    parsed := outbox_parse(
        aggregate_type COLLATE "default", coalesce(key, CASE WHEN NOT is_ordered THEN 'no-key' END),
        event_type, payload, headers, '{}', is_ordered, is_text);
    error := 'InvalidContent: ' || coalesce(
        left(problem, 400) || '; correct it with `outbox replace` and --payload-file'
            || CASE WHEN key IS NULL AND is_ordered THEN ' and --set-aggregate-id' ELSE '' END,
        parsed.problem);
    IF error IS NOT NULL THEN
        parsed.payload := 'null'::jsonb;
        parsed.headers := '{"outbox:body": "invalid"}'::jsonb;
    END IF;
    IF due < '0001-01-01 00:00:00+00' OR due >= '10000-01-01 00:00:00+00' THEN
        due := now();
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
    IF is_ordered AND current_setting('lock_timeout') = '0' THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (key)
        ON CONFLICT ON CONSTRAINT outbox_guard_pkey
        DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    ELSIF is_ordered THEN
        PERFORM outbox_guard_in_time(key);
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
                        ordered, status, last_error, died_at, newest_at_death)
    VALUES (coalesce(nullif(left(aggregate_type, 1048576), ''), '(missing)'), key,
            coalesce(nullif(left(event_type, 1048576), ''), '(missing)'),
            parsed.payload, parsed.headers, due, is_ordered, 'dead', error, now(), 0)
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

-- 4. Repair. `changes` may have the keys aggregate_type, aggregate_id, event_type, payload, headers
-- (all strings), without_headers and is_text.
-- `stored` is a row of outbox. Naming that type in a signature would make DROP TABLE fail.
CREATE FUNCTION outbox_repaired(INOUT stored anyelement, changes jsonb, OUT problem text)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    message record := stored;
    is_text boolean := message.headers ->> 'outbox:body' = 'text';
    body text := CASE WHEN is_text THEN message.payload #>> '{}' ELSE message.payload::text END;
    raw_headers text := message.headers - 'outbox:body';
    fields jsonb;
    parsed record;
BEGIN
    IF message.headers ->> 'outbox:body' <> 'text' THEN
        SELECT r.original_payload, r.original_headers, r.original_fields
        INTO body, raw_headers, fields
        FROM outbox_replaced AS r
        WHERE r.message_id = message.id AND r.audit_id = 0;
        IF fields ->> 'problem' IS NOT NULL AND changes ->> 'payload' IS NULL THEN
            problem := 'its producer could not build a payload: provide one with --payload-file';
            RETURN;
        END IF;
        is_text := fields ->> 'is_text';
        message.aggregate_type := fields ->> 'aggregate_type';
        message.event_type := fields ->> 'event_type';
        IF (fields ->> 'ordered')::boolean AND NOT message.ordered THEN
            -- It had no key.
            message.aggregate_id := NULL;
            message.ordered := true;
        END IF;
    END IF;
    message.aggregate_type := coalesce(changes ->> 'aggregate_type', message.aggregate_type);
    message.event_type := coalesce(changes ->> 'event_type', message.event_type);
    message.aggregate_id := coalesce(
        changes ->> 'aggregate_id' || CASE WHEN message.ordered THEN '' ELSE '#' || message.id END,
        message.aggregate_id);
    parsed := outbox_parse(
        message.aggregate_type, message.aggregate_id, message.event_type,
        coalesce(changes ->> 'payload', body), coalesce(changes ->> 'headers', raw_headers),
        ARRAY(SELECT jsonb_array_elements_text(changes -> 'without_headers')), true,
        is_text OR (changes ->> 'is_text')::boolean);
    message.payload := parsed.payload;
    message.headers := parsed.headers;
    stored := message;
    problem := parsed.problem;
END
$$;

COMMENT ON FUNCTION outbox_repaired IS 'Internal: a message with changes applied, or its problem';

CREATE FUNCTION outbox_move_refusal(message record, target text)
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    is_valid_key CONSTANT boolean := message.aggregate_id ~ '^[!-~]{1,128}$';
    other bigint;
BEGIN
    IF EXISTS (SELECT FROM outbox_hold AS h
               WHERE h.kind = 'aggregate' AND h.name = message.aggregate_id) THEN
        RETURN 'its aggregate is held, and the hold would not move with it: run `outbox unhold` first';
    END IF;
    SELECT o.id INTO other
    FROM outbox AS o
    WHERE (o.aggregate_id, o.id) > (message.aggregate_id, 0::bigint)
      AND (o.aggregate_id, o.id) <= (message.aggregate_id, 9223372036854775807)
      AND o.status IN ('pending', 'processing', 'dead')
      AND (o.id < message.id OR o.id > message.id AND (is_valid_key OR o.status = 'processing'))
    ORDER BY o.aggregate_id, o.id
    LIMIT 1;
    IF other < message.id THEN
        RETURN format('it could overtake message %s of its aggregate: resolve that one first', other);
    ELSIF other > message.id THEN
        RETURN format('message %s waits behind it and could overtake it: keep the aggregate id, '
                      'or skip it and enqueue a new message', other);
    END IF;
    -- Pending messages count too: a claim with an older snapshot may be about to take one.
    other := coalesce(
        (SELECT o.id FROM outbox AS o
         WHERE (o.aggregate_id, o.id) > (target, message.id)
           AND (o.aggregate_id, o.id) <= (target, 9223372036854775807)
           AND o.status IN ('pending', 'processing', 'dead')
         ORDER BY o.aggregate_id, o.id LIMIT 1),
        (SELECT o.id FROM outbox AS o
         WHERE (o.aggregate_id, o.id) > (target, message.id)
           AND (o.aggregate_id, o.id) <= (target, 9223372036854775807)
           AND o.status LIKE 'done' AND (o.skip_reason IS NULL OR o.first_tried_at IS NOT NULL)
         ORDER BY o.aggregate_id, o.id LIMIT 1));
    RETURN 'the new aggregate already has the later message ' || other || ', so consumers could '
        'see this one as late: choose another aggregate id, or skip it and enqueue a new message';
END
$$;

COMMENT ON FUNCTION outbox_move_refusal IS
    'Internal: why moving a message to another aggregate would break the order, or NULL';

-- No message with an invalid aggregate id can be sent. So those behind the gate move with it, and
-- become pending if the id was their only problem.
CREATE FUNCTION outbox_repair(
    gate_id bigint, gate_version bigint, changes jsonb, operator_name text, why text,
    is_dry_run boolean, OUT repaired bigint[], OUT problem text)
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    gate outbox;
    was outbox;
    fixed outbox;
    result record;
    target text := changes ->> 'aggregate_id';
    next_id bigint;
    entry bigint;
    time_error text;
BEGIN
    repaired := '{}';
    IF NOT is_dry_run THEN
        IF length(target) <= 128 THEN
            PERFORM outbox_guard_in_time(target);
        END IF;
        PERFORM FROM outbox AS o WHERE o.id = gate_id FOR UPDATE;
    END IF;
    SELECT * INTO gate FROM outbox AS o WHERE o.id = gate_id;
    IF (gate.status, gate.lease_version) IS DISTINCT FROM ('dead', gate_version) THEN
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
            time_error := substring(was.last_error FROM 'InvalidTime: .*');
        END IF;
        IF result.problem IS NULL THEN
            fixed := result.stored;
            UPDATE outbox AS o
            SET aggregate_type = fixed.aggregate_type, aggregate_id = fixed.aggregate_id,
                event_type = fixed.event_type, payload = fixed.payload, headers = fixed.headers,
                ordered = fixed.ordered, parked = false, attempts = 0,
                available_at = greatest(o.available_at, now()), last_error = time_error,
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

-- 5. Archived contents are deleted with their message, by whatever deletes it. A foreign key would
-- run a query for each purged row, and make TRUNCATE outbox fail.
CREATE FUNCTION outbox_delete_replaced() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM outbox_replaced WHERE true;
    ELSIF EXISTS (SELECT FROM outbox_replaced) THEN
        DELETE FROM outbox_replaced AS r WHERE r.message_id IN (SELECT d.id FROM deleted AS d);
    END IF;
    RETURN NULL;
END
$$;

CREATE TRIGGER outbox_delete_replaced AFTER DELETE ON outbox REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION outbox_delete_replaced();
CREATE TRIGGER outbox_truncate_replaced AFTER TRUNCATE ON outbox
    FOR EACH STATEMENT EXECUTE FUNCTION outbox_delete_replaced();

-- A scalar subquery is one index probe for each row, where an anti-join could scan outbox. Under
-- row level security, a hidden message would look deleted.
DELETE FROM outbox_replaced AS r
WHERE (SELECT o.id FROM outbox AS o WHERE o.id = r.message_id) IS NULL
  AND NOT row_security_active('outbox');

-- 6. Erasure. The audit log stays append-only, except that an entry may lose its error text, which
-- can quote a payload.
ALTER TABLE outbox_audit
    DROP CONSTRAINT outbox_audit_action_known,
    ADD CONSTRAINT outbox_audit_action_known CHECK (
        action IN ('retry', 'replace', 'skip', 'hold', 'unhold', 'recover', 'source', 'erase'))
        NOT VALID;

CREATE OR REPLACE TRIGGER outbox_audit_is_kept BEFORE DELETE OR TRUNCATE ON outbox_audit
    FOR EACH STATEMENT EXECUTE FUNCTION outbox_audit_is_kept();
CREATE TRIGGER outbox_audit_is_unchanged BEFORE UPDATE ON outbox_audit
    FOR EACH ROW WHEN (to_jsonb(NEW) <> (to_jsonb(OLD) #- '{before,last_error}'))
    EXECUTE FUNCTION outbox_audit_is_kept();

-- A plan made for an empty audit log would otherwise scan it once for each message.
CREATE FUNCTION outbox_erase(ids bigint[], operator_name text, why text)
RETURNS SETOF bigint LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off AS $$
DECLARE
    next_id bigint;
    was record;
    audited_key text;
BEGIN
    FOREACH next_id IN ARRAY ids LOOP
        SELECT o.aggregate_id, o.status, o.attempts INTO was
        FROM outbox AS o WHERE o.id = next_id FOR UPDATE;
        IF was.status <> 'done' THEN
            RAISE EXCEPTION 'message % is %: only a sent or skipped message can be erased',
                next_id, was.status USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
        UPDATE outbox AS o
        SET payload = 'null', headers = '{"outbox:body": "erased"}', last_error = NULL
        WHERE o.id = next_id;
        DELETE FROM outbox_replaced AS r WHERE r.message_id = next_id;
        WITH redacted AS (
            UPDATE outbox_audit AS a SET before = a.before - 'last_error'
            WHERE a.kind = 'message' AND a.name = next_id::text AND a.before ? 'last_error'
            RETURNING a.aggregate_id)
        SELECT max(r.aggregate_id) INTO audited_key FROM redacted AS r;
        CONTINUE WHEN was.status IS NULL AND audited_key IS NULL;
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'erase', 'message', next_id::text,
                coalesce(was.aggregate_id, audited_key), why,
                jsonb_build_object('status', coalesce(was.status, 'purged'), 'attempts', was.attempts),
                jsonb_build_object('status', coalesce(was.status, 'purged')));
        RETURN NEXT next_id;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_erase IS
    'For `outbox erase`: removes the contents and error texts of done or purged messages';

-- 7. Ownership and privileges. Whoever may enqueue, or replace payloads, gets the new functions.
DO $$
DECLARE
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    name text;
    grantee regrole;
BEGIN
    FOREACH name IN ARRAY ARRAY['outbox_parse', 'outbox_enqueue_or_gate', 'outbox_repaired',
                                'outbox_move_refusal', 'outbox_repair', 'outbox_delete_replaced',
                                'outbox_erase'] LOOP
        EXECUTE format('ALTER FUNCTION %I SET search_path = %I, pg_temp', name, current_schema());
        EXECUTE format('ALTER FUNCTION %I OWNER TO %s', name, owner);
        EXECUTE format('REVOKE ALL ON FUNCTION %I FROM PUBLIC', name);
    END LOOP;
    -- An administrator may have created these.
    FOREACH name IN ARRAY ARRAY['outbox_refusal(text, text, text, jsonb, jsonb, boolean)',
                                'outbox_guard_in_time(text)'] LOOP
        IF NOT has_function_privilege(owner::oid, name, 'EXECUTE') THEN
            EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', name, owner);
        END IF;
    END LOOP;
    FOR grantee IN
        SELECT a.grantee FROM pg_proc AS p CROSS JOIN LATERAL aclexplode(p.proacl) AS a
        WHERE p.oid = 'outbox_enqueue(text,text,text,jsonb,jsonb,timestamptz,boolean)'::regprocedure
          AND a.grantee <> 0
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_enqueue_or_gate TO %s', grantee);
    END LOOP;
    FOR grantee IN
        SELECT a.grantee
        FROM (SELECT relacl FROM pg_class WHERE oid = 'outbox'::regclass
              UNION ALL
              SELECT attacl FROM pg_attribute
              WHERE attrelid = 'outbox'::regclass AND attname = 'payload') AS c (acl)
        CROSS JOIN LATERAL aclexplode(c.acl) AS a
        WHERE a.privilege_type = 'UPDATE' AND a.grantee <> 0
          AND has_any_column_privilege(a.grantee, 'outbox_audit', 'INSERT')
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_repair, outbox_erase TO %s', grantee);
    END LOOP;
END
$$;
