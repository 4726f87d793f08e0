-- A message knows its cause, and an inbox recognizes a replay (P11). See docs/guides/chains.md.
-- Neither scans nor rewrites a table.

-- 1. Causes. They have their own table: an index on outbox would cost every producer.
CREATE TABLE outbox_cause (
    message_id  bigint PRIMARY KEY,
    has_header  boolean NOT NULL,
    source      text COLLATE "C" NOT NULL,
    producer_id text COLLATE "C" NOT NULL
);
CREATE INDEX outbox_cause_effects ON outbox_cause (producer_id, source);
CREATE INDEX outbox_cause_without_header ON outbox_cause (message_id) WHERE NOT has_header;
COMMENT ON TABLE outbox_cause IS
    'For each message that a handler enqueued, the source and id of the message that it was applying';
COMMENT ON COLUMN outbox_cause.has_header IS 'Whether the message had room for the header outbox-cause';

CREATE FUNCTION outbox_with_cause(headers jsonb, cause text) RETURNS jsonb
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF cause IS NULL OR jsonb_typeof(headers) IS DISTINCT FROM 'object' THEN
        RETURN headers;
    ELSIF headers <> '{}' THEN
        IF (SELECT count(*) >= 7 FROM jsonb_object_keys(headers - 'outbox-cause') AS h (name)
            WHERE NOT starts_with(h.name, 'outbox:'))
        THEN
            RETURN headers;
        END IF;
    END IF;
    RETURN headers || jsonb_build_object('outbox-cause', cause);
END
$$;
COMMENT ON FUNCTION outbox_with_cause IS 'Internal: sets the header outbox-cause, unless there are 7 others';

-- The header is SOURCE/ID;KEY;PLACE;HANDLING;OWN_ID.
--   SOURCE/ID  the cause, percent-encoded
--   KEY        the same for all messages of one type that any handling of this cause enqueues
--   PLACE      counts them within the handling, from 1
--   HANDLING   differs each time that the cause is handled
--   OWN_ID     the message's id, so that a header that was copied to another message means nothing
-- It is stored, so that every version of the dispatcher sends the same attributes.
CREATE FUNCTION outbox_record_cause() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    cause CONSTANT jsonb := current_setting('outbox.cause');
    key CONSTANT text := left(encode(sha256(convert_to(
        jsonb_build_array(cause -> 'identity', NEW.aggregate_type, NEW.event_type)::text,
        getdatabaseencoding())), 'hex'), 32);
    place CONSTANT integer := coalesce((cause ->> key)::integer, 0) + 1;
    name text := (cause ->> 'source') || '/' || (cause ->> 'id');
    marked jsonb;
    has_room boolean;
BEGIN
    -- A test can store an inbox's next message in the transaction that applied the last one.
    IF name IS NULL OR NEW.headers ? 'outbox:source' THEN
        RETURN NEW;
    END IF;
    -- The rollback of a savepoint also takes this count back.
    PERFORM set_config('outbox.cause', (cause || jsonb_build_object(key, place))::text, true);
    IF name COLLATE "C" !~ '^[A-Za-z0-9_.:-]+/[A-Za-z0-9_.:-]+$' THEN
        name := outbox_percent_encode(cause ->> 'source', '/;\') || '/'
                || outbox_percent_encode(cause ->> 'id', '/;\');
    END IF;
    marked := outbox_with_cause(NEW.headers, concat_ws(';', name, key, place, cause ->> 'handling', NEW.id));
    -- An upper bound of the size that SQS counts, against its maximum of 1 MiB.
    has_room := marked <> NEW.headers AND 128 + octet_length(marked::text)
        + octet_length(NEW.aggregate_type) + octet_length(NEW.event_type)
        + octet_length(CASE WHEN NEW.headers ->> 'outbox:body' = 'text' THEN NEW.payload #>> '{}'
                            ELSE NEW.payload::text END) <= 1048576;
    IF has_room THEN
        NEW.headers := marked;
    ELSIF NOT has_room THEN
        RAISE WARNING 'message % has no room for the header outbox-cause, so consumers would apply '
            'it again after a restore: use at most 6 headers, and less than 1 MiB', NEW.id;
    END IF;
    -- A test cleaner may have restarted the ids without emptying this table.
    INSERT INTO outbox_cause (message_id, has_header, source, producer_id)
    VALUES (NEW.id, has_room IS TRUE, cause ->> 'source', cause ->> 'id')
    ON CONFLICT (message_id) DO UPDATE
    SET has_header = excluded.has_header, source = excluded.source, producer_id = excluded.producer_id;
    RETURN NEW;
END
$$;
COMMENT ON FUNCTION outbox_record_cause IS 'The function of the trigger outbox_record_cause';

-- Triggers fire in the order of their names, so outbox_guard has drawn the final id.
CREATE TRIGGER outbox_record_cause BEFORE INSERT ON outbox
    FOR EACH ROW WHEN (current_setting('outbox.cause', true) <> '')
    EXECUTE FUNCTION outbox_record_cause();

-- PostgreSQL parses a trigger's condition anew for every statement, but keeps the plans of a function.
-- Moving the longest condition into one saves producers more than the condition above costs them.
CREATE FUNCTION outbox_is_other_server(server regclass, messages regclass) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN pg_sequence_last_value(server) IS DISTINCT FROM
        (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
        + messages::oid::bigint + hashtext(current_database()::text COLLATE "C");
END
$$;
COMMENT ON FUNCTION outbox_is_other_server IS
    'The condition of the trigger outbox_other_server: whether outbox_server_key() has changed';
GRANT EXECUTE ON FUNCTION outbox_is_other_server TO PUBLIC;

CREATE OR REPLACE TRIGGER outbox_other_server BEFORE INSERT ON outbox
    FOR EACH STATEMENT WHEN (outbox_is_other_server('outbox_server', 'outbox'))
    EXECUTE FUNCTION outbox_other_server();

-- 2. Replays.
CREATE TABLE outbox_received_cause (
    message_id  bigint PRIMARY KEY,
    original_id bigint,
    handling    bigint NOT NULL,
    key         uuid NOT NULL,
    place       integer NOT NULL,
    is_dropped  boolean NOT NULL,
    sender      text COLLATE "C" NOT NULL,
    source      text COLLATE "C" NOT NULL,
    producer_id text COLLATE "C" NOT NULL,
    digest      bytea
);
CREATE UNIQUE INDEX outbox_received_cause_place ON outbox_received_cause (key, place, sender)
    WHERE original_id IS NULL;
CREATE INDEX outbox_received_cause_contents ON outbox_received_cause (digest) WHERE digest IS NOT NULL;
CREATE INDEX outbox_received_cause_replays ON outbox_received_cause (original_id)
    WHERE original_id IS NOT NULL;
COMMENT ON TABLE outbox_received_cause IS 'The header outbox-cause of each received message that has one';
COMMENT ON COLUMN outbox_received_cause.original_id IS 'The first version, if this is a replay';
COMMENT ON COLUMN outbox_received_cause.is_dropped IS 'Whether it equals its original, and was not stored';
COMMENT ON COLUMN outbox_received_cause.sender IS 'The source of the message itself';
COMMENT ON COLUMN outbox_received_cause.source IS 'With producer_id: the message that caused it';
COMMENT ON COLUMN outbox_received_cause.digest IS
    'Of the key, and the contents that a replay repeats; NULL if dropped or erased';

CREATE FUNCTION outbox_percent_decode(encoded text) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF strpos(encoded, '%') = 0 THEN
        RETURN encoded;
    END IF;
    BEGIN
        RETURN (SELECT convert_from(string_agg(
                    CASE WHEN length(p.part[1]) = 3 THEN decode(substr(p.part[1], 2), 'hex')
                         ELSE convert_to(p.part[1], 'UTF8') END, '' ORDER BY p.place), 'UTF8')
                FROM regexp_matches(encoded, '%[0-9A-Fa-f]{2}|.', 'g') WITH ORDINALITY AS p (part, place));
    EXCEPTION WHEN data_exception THEN
        RETURN encoded;
    END;
END
$$;
COMMENT ON FUNCTION outbox_percent_decode IS 'Internal: returns text that it cannot decode unchanged';
COMMENT ON FUNCTION outbox_percent_encode IS 'Internal: for outbox_test_request and the header outbox-cause';

CREATE FUNCTION outbox_receive_replay(m record, new_id bigint) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    header CONSTANT text COLLATE "C" := m.headers ->> 'outbox-cause';
    suffix CONSTANT text := '#' || m.producer_id;
    own outbox_received_cause;
    original_sender text;
BEGIN
    IF m.outbox_id IS NULL OR length(header) > 8000 OR split_part(header, ';', 5) <> m.producer_id
        OR header !~ '^[^/;]+/[^/;]+;[0-9a-f]{32};[0-9]{1,9};[0-9]{1,18};'
    THEN
        RETURN NULL;
    END IF;
    own.key := split_part(header, ';', 2);
    own.place := split_part(header, ';', 3);
    own.handling := split_part(header, ';', 4);
    -- Without what differs in every replay: the id, also in an unordered message's aggregate id,
    -- the time, and the trace context.
    own.digest := sha256(convert_to(jsonb_build_array(
        own.key, m.aggregate_type, m.event_type, m.payload,
        CASE WHEN right(m.aggregate_id, length(suffix)) = suffix
             THEN left(m.aggregate_id, 1 - length(suffix)) ELSE m.aggregate_id END,
        (SELECT jsonb_object_agg(h.key, h.value) FROM jsonb_each(m.headers) AS h
         WHERE lower(h.key COLLATE "C") NOT IN ('outbox-cause', 'traceparent', 'tracestate')
           AND NOT starts_with(h.key, 'outbox:')))::text, getdatabaseencoding()));

    -- The two can be of different aggregates, and so be stored concurrently. The unique index makes
    -- the second wait, and it then decides again.
    FOR round IN 1..2 LOOP
        -- By contents first, since a handler can enqueue in another order. Each original accounts
        -- for one message of a handling, so equal messages are counted.
        SELECT coalesce(c.original_id, c.message_id), c.sender INTO own.original_id, original_sender
        FROM outbox_received_cause AS c
        WHERE c.digest = own.digest AND c.handling <> own.handling
          AND c.sender = m.source AND m.source <> no_source
          AND NOT EXISTS (SELECT FROM outbox_received_cause AS r
                          WHERE r.original_id = c.message_id AND r.handling = own.handling
                            AND r.is_dropped OFFSET 0)
        ORDER BY c.place <> own.place, c.place LIMIT 1;
        own.is_dropped := FOUND;
        IF own.is_dropped THEN
            -- If earlier versions differ, it may equal the one that an operator has rejected.
            own.is_dropped := NOT EXISTS (
                SELECT FROM outbox_received_cause AS r
                WHERE r.original_id = own.original_id AND NOT r.is_dropped AND r.handling <> own.handling);
        ELSE
            SELECT c.message_id, c.sender INTO own.original_id, original_sender
            FROM outbox_received_cause AS c
            WHERE c.key = own.key AND c.place = own.place AND c.original_id IS NULL
              AND c.handling <> own.handling
              AND (c.sender = m.source OR no_source IN (c.sender, m.source))
            ORDER BY c.sender <> m.source LIMIT 1;
        END IF;
        INSERT INTO outbox_received_cause (message_id, original_id, handling, key, place, is_dropped,
                                           sender, source, producer_id, digest)
        VALUES (new_id, own.original_id, own.handling, own.key, own.place, own.is_dropped, m.source,
                outbox_percent_decode(split_part(header, '/', 1)),
                outbox_percent_decode(split_part(split_part(header, ';', 1), '/', 2)),
                CASE WHEN NOT own.is_dropped THEN own.digest END)
        ON CONFLICT DO NOTHING;
        EXIT WHEN FOUND;
    END LOOP;
    RETURN CASE
        WHEN own.is_dropped THEN 'duplicate'
        WHEN own.original_id IS NULL THEN NULL
        WHEN no_source IN (original_sender, m.source)
        THEN format('PossibleDuplicate: message %s has the same cause, and one of the two has lost its '
                    'source; compare the two', own.original_id)
        ELSE format('ChangedReplay: its cause was handled again, and the versions differ or one was '
                    'erased; `outbox show` compares it with the first, message %s', own.original_id) END;
END
$$;
COMMENT ON FUNCTION outbox_receive_replay IS
    'Records the cause of a message, and compares it with what other handlings of that cause enqueued';

CREATE OR REPLACE FUNCTION outbox_receive_verdict(m record) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    -- A message without a source may be from any outbox.
    no_source CONSTANT text := 'outbox:unknown';
    body CONSTANT record := outbox_receive_body(m.payload);
    sources text[] := ARRAY[m.source];
    verdict text;
    is_late boolean;
BEGIN
    -- An ordinary message resembles no record, and has the highest id so far. Five probes show that.
    IF m.outbox_id IS NOT NULL AND m.source <> no_source AND NOT m.headers ? 'outbox:moved-to' THEN
        PERFORM FROM outbox_received AS r WHERE r.producer_id = m.producer_id
        UNION ALL
        SELECT FROM outbox_received_traits AS t WHERE t.is_foreign AND t.body_hash = body.hash
        UNION ALL
        SELECT FROM outbox_received_expired AS e
        WHERE e.aggregate_id = m.aggregate_id AND e.outbox_id >= m.outbox_id
        UNION ALL
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = m.aggregate_id AND r.source = m.source AND r.outbox_id > m.outbox_id
        UNION ALL
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = m.aggregate_id AND r.source = no_source AND r.outbox_id > m.outbox_id
        LIMIT 1;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;

    verdict := coalesce(outbox_receive_by_id(m, body), outbox_receive_by_body(m, body.hash));
    IF verdict IS NOT NULL THEN
        RETURN verdict;
    ELSIF m.outbox_id IS NULL THEN
        RETURN (SELECT 'PossibleDuplicate: the record of messages this old has expired, so it may '
                       'have been applied'
                FROM outbox_received_horizon AS h
                WHERE h.source = m.source AND h.written_at >= (m.headers ->> 'outbox:time')::timestamptz);
    ELSIF m.source = no_source THEN
        sources := outbox_receive_sources(m.aggregate_id);
    END IF;
    PERFORM FROM outbox_received_expired AS e
    WHERE e.aggregate_id = m.aggregate_id AND e.outbox_id >= m.outbox_id
      AND CASE WHEN e.source = ANY (sources) THEN true
               WHEN e.source <> no_source THEN false
               WHEN e.outbox_id = m.outbox_id THEN true
               -- No record expires sooner.
               ELSE outbox_receive_may_precede(m, e.outbox_id, 0, now() - interval '30 days') END;
    IF FOUND THEN
        RETURN 'PossibleDuplicate: the record of ids this old has expired, so it may have been applied';
    END IF;

    is_late := EXISTS (
        SELECT FROM unnest(sources) AS s (source) CROSS JOIN LATERAL (
            SELECT FROM outbox_received AS r
            WHERE r.aggregate_id = m.aggregate_id AND r.source = s.source AND r.outbox_id > m.outbox_id
              -- The id of a replay is not its place in the order.
              AND (SELECT c.original_id FROM outbox_received_cause AS c
                   WHERE c.message_id = r.message_id) IS NULL
            LIMIT 1) AS later
    ) OR EXISTS (
        SELECT FROM (SELECT * FROM outbox_received AS r
                     WHERE r.aggregate_id = m.aggregate_id AND r.source = no_source
                       AND r.outbox_id > m.outbox_id
                     ORDER BY r.outbox_id LIMIT 10) AS r
        -- The time is the start of the producer's transaction, so a later id can have an earlier one.
        WHERE outbox_receive_may_precede(m, r.outbox_id, r.message_id, least(
            r.received_at, (SELECT t.written_at + interval '1 minute'
                            FROM outbox_received_traits AS t WHERE t.message_id = r.message_id))));
    IF NOT is_late AND m.headers ? 'outbox:moved-to' THEN
        is_late := outbox_receive_is_behind_move(m);
    END IF;
    RETURN CASE WHEN is_late THEN 'LateArrival: it arrived after a later message of its aggregate' END;
END
$$;

CREATE OR REPLACE FUNCTION outbox_receive(
    records text, OUT stored integer, OUT duplicates integer, OUT gated integer)
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    m record;
    next_row outbox;
    new_rows outbox[];
    verdict text;
    replay text;
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger AS t
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox') THEN
        RAISE EXCEPTION 'schema % is an outbox, which would send received messages again: create '
            'an inbox with `outbox migrate --inbox --schema NAME`', current_schema()
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RAISE EXCEPTION 'outbox_receive must see what other receivers commit: call it under READ '
            'COMMITTED' USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF (left(records, 100) ~ '^\s*\[') IS NOT TRUE THEN
        RAISE EXCEPTION 'records is not a JSON array: pass the Records of an SQS event as JSON text'
            USING ERRCODE = 'invalid_parameter_value';
    END IF;
    -- The caller deletes the messages from the queue after the commit.
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    stored := 0;
    duplicates := 0;
    gated := 0;

    -- A query that writes runs to its end before the first iteration, so all locks come first.
    FOR m IN
        WITH parsed AS MATERIALIZED (
            SELECT e.place, p.*,
                   CASE WHEN p.is_escaped OR octet_length(e.value::text) > 500000
                        THEN e.value::text END AS original
            FROM json_array_elements(records::json) WITH ORDINALITY AS e (value, place)
            CROSS JOIN LATERAL outbox_receive_parse(e.value::text) AS p
        ), locked AS (
            INSERT INTO outbox_guard (aggregate_id)
            SELECT DISTINCT p.aggregate_id COLLATE "C" FROM parsed AS p
            WHERE (SELECT outbox_receive_lock(bool_or(a.source = 'outbox:unknown'),
                                              bool_or(a.outbox_id IS NULL))
                   FROM parsed AS a)
            ORDER BY 1
            ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false
        )
        SELECT * FROM parsed AS p ORDER BY p.place
    LOOP
        verdict := outbox_receive_verdict(m);
        IF verdict = 'duplicate' THEN
            duplicates := duplicates + 1;
            CONTINUE;
        END IF;
        IF new_rows IS NULL THEN
            -- As any INSERT does before it draws ids: lock the table, and advance the ids after a
            -- restart. One INSERT for all rows is much cheaper than one for each.
            INSERT INTO outbox (aggregate_id) SELECT '' WHERE false;
        END IF;
        next_row.id := nextval(ids);
        next_row.aggregate_type := m.aggregate_type;
        next_row.aggregate_id := m.aggregate_id;
        next_row.event_type := m.event_type;
        next_row.payload := m.payload;
        next_row.headers := m.headers;
        -- A handler may deduplicate by source and id, so two stored messages never share them.
        IF verdict IS NOT NULL OR m.source = 'outbox:unknown' THEN
            PERFORM FROM (SELECT r.source FROM outbox_received AS r
                          WHERE r.producer_id = m.producer_id OFFSET 0) AS known
            WHERE known.source = m.source;
            IF FOUND THEN
                next_row.headers := m.headers || jsonb_build_object(
                    'outbox:id', m.producer_id || '-conflict-' || next_row.id);
            END IF;
        END IF;
        -- A message with a conflicting id is not the one that its header describes.
        IF m.headers ? 'outbox-cause' AND next_row.headers -> 'outbox:id' = m.headers -> 'outbox:id' THEN
            replay := outbox_receive_replay(m, next_row.id);
            IF replay = 'duplicate' THEN
                -- The record shows `outbox reconcile` that it arrived, and drops its next delivery.
                INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id)
                VALUES (next_row.id, m.outbox_id, m.source, m.producer_id, m.aggregate_id);
                duplicates := duplicates + 1;
                CONTINUE;
            END IF;
            verdict := coalesce(replay, verdict);
        END IF;
        IF m.is_escaped THEN
            verdict := concat_ws('. ', verdict, 'EscapedContent: it has characters that this '
                'database cannot store, so they were kept as JSON escapes or Base64');
        END IF;
        next_row.last_error := verdict || ': retry admits it, skip dismisses it';
        IF m.original IS NOT NULL
            AND octet_length(m.payload::text) + octet_length(m.headers::text) > 4194304
        THEN
            next_row.payload := 'null';
            next_row.headers := jsonb_build_object(
                'outbox:body', 'invalid', 'outbox:source', m.source,
                'outbox:id', next_row.headers -> 'outbox:id');
            next_row.last_error := concat_ws('. ',
                'InvalidContent: it exceeds 4 MiB as JSON: replace or skip it', verdict);
        END IF;
        IF m.is_escaped OR next_row.payload = 'null' THEN
            INSERT INTO outbox_replaced (message_id, audit_id, original_payload, original_fields)
            VALUES (next_row.id, 0, m.original, '{}');
        END IF;
        WITH traits AS (
            INSERT INTO outbox_received_traits (message_id, written_at, body_hash, type_hash, is_foreign)
            VALUES (next_row.id, (m.headers ->> 'outbox:time')::timestamptz,
                    (outbox_receive_body(m.payload)).hash, hashtext(nullif(m.event_type, 'unknown')),
                    m.outbox_id IS NULL)
            -- A test cleaner may have restarted the ids without emptying this table.
            ON CONFLICT (message_id) DO NOTHING
        )
        INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id, digest)
        VALUES (next_row.id, m.outbox_id, m.source, m.producer_id, m.aggregate_id, m.digest);
        new_rows := array_append(new_rows, next_row);
        stored := stored + (next_row.last_error IS NULL)::integer;
        gated := gated + (next_row.last_error IS NOT NULL)::integer;
    END LOOP;

    IF new_rows IS NOT NULL THEN
        -- The order guard, if installed, would replace the id that was drawn last.
        PERFORM nextval(ids);
        INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, headers,
                            last_error, status, died_at, newest_at_death)
        OVERRIDING SYSTEM VALUE
        SELECT n.id, n.aggregate_type, n.aggregate_id, n.event_type, n.payload, n.headers,
               n.last_error, CASE WHEN n.last_error IS NULL THEN 'pending' ELSE 'dead' END,
               CASE WHEN n.last_error IS NOT NULL THEN now() END,
               CASE WHEN n.last_error IS NOT NULL THEN 0 END
        FROM unnest(new_rows) AS n;
    END IF;
END
$$;

-- 3. Applying a message makes it the cause of what its transaction enqueues from then on.
CREATE OR REPLACE FUNCTION outbox_apply(idempotency_key text) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
SET lock_timeout = '500ms' AS $$
DECLARE
    key CONSTANT text COLLATE "C" := idempotency_key;
    own_source CONSTANT text COLLATE "C" :=
        coalesce((SELECT i.source FROM outbox_identity AS i WHERE i.one), outbox_location());
    suffix CONSTANT text COLLATE "C" := substr(key, length(own_source) + 2);
    wanted bigint;
    key_revision integer;
    lock_key bigint;
    last_applied bigint;
    is_next boolean;
    message record;
    revisions text[];
    applied record;
    is_earlier_statement boolean;
    callers text;
    problem text;
BEGIN
    IF (starts_with(key, own_source || '-') AND suffix ~ '^[0-9]{1,18}(?:-r[0-9]{1,9})?$') IS NOT TRUE
    THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = CASE
            WHEN key ~ '.-[0-9]{1,18}(?:-r[0-9]{1,9})?$'
            THEN format('the idempotency key is not from source %s: call outbox_apply in the schema '
                        'of the inbox that sent the request; in a test, get the request from '
                        'outbox_test_request', own_source)
            ELSE 'the idempotency key is missing or malformed: pass the idempotencykey of the event '
                 'unchanged; in a test, get the request from outbox_test_request' END;
    END IF;
    wanted := split_part(suffix, '-r', 1);
    key_revision := '0' || split_part(suffix, '-r', 2);

    SELECT outbox_apply_lock(o.aggregate_id),
           (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = o.aggregate_id)
    INTO lock_key, last_applied FROM outbox AS o WHERE o.id = wanted;
    IF NOT pg_try_advisory_xact_lock(lock_key) THEN
        -- Briefly: each waiting request occupies one of the handler's connections.
        BEGIN
            PERFORM pg_advisory_xact_lock(lock_key);
        EXCEPTION WHEN lock_not_available THEN
            RAISE EXCEPTION 'message % waits for an earlier request of its aggregate, whose '
                'transaction is still open: roll back; `outbox status` names its session', wanted
                USING ERRCODE = 'lock_not_available';
        END;
    END IF;
    -- If another handler has committed since a REPEATABLE READ snapshot, this is a serialization
    -- failure.
    INSERT INTO outbox_applied_last AS l (aggregate_id, message_id)
    SELECT o.aggregate_id, o.id FROM outbox AS o WHERE o.id = wanted
    ON CONFLICT (aggregate_id) DO UPDATE SET message_id = excluded.message_id
    WHERE l.message_id < excluded.message_id;
    is_next := FOUND;

    SELECT o.aggregate_id, o.skip_reason,
           o.headers ->> 'outbox:source' AS source, o.headers ->> 'outbox:id' AS producer_id,
           (SELECT jsonb_build_array(c.sender, c.key, c.place) FROM outbox_received_cause AS c
            WHERE c.message_id = wanted AND c.original_id IS NULL) AS first_identity,
           CASE o.status WHEN 'processing' THEN o.lease_version ELSE 0 END AS lease_version,
           ARRAY(SELECT a.action FROM outbox_audit AS a
                 WHERE a.kind = 'message' AND a.name = wanted::text
                   AND a.action IN ('retry', 'replace', 'reapply')
                 -- Plain `a.id` could select a scan of the primary key.
                 ORDER BY a.id + 0) AS actions,
           (SELECT p.id FROM outbox AS p
            WHERE (p.aggregate_id, p.id) > (o.aggregate_id, coalesce(last_applied, 0))
              AND (p.aggregate_id, p.id) < (o.aggregate_id, o.id)
              AND p.status IN ('pending', 'processing', 'dead')
            ORDER BY p.aggregate_id DESC, p.id DESC LIMIT 1) AS predecessor
    INTO message FROM outbox AS o WHERE o.id = wanted;
    revisions := array_remove(message.actions, 'reapply');
    IF NOT FOUND THEN
        problem := 'is unknown or was purged: roll back, and check that the handler uses the '
                   'database of the inbox';
    ELSIF message.skip_reason IS NOT NULL THEN
        problem := 'was skipped by an operator: roll back';
    ELSIF cardinality(revisions) <> key_revision THEN
        problem := 'was retried or replaced by an operator, so this request is stale: roll back';
    ELSIF is_next THEN
        IF message.predecessor IS NOT NULL THEN
            IF outbox_requires_apply()
                AND (SELECT e.effect FROM outbox_effects(ARRAY[message.predecessor]) AS e) <> 'applied'
            THEN
                problem := format('is behind message %s, which is not applied: roll back',
                                  message.predecessor);
            END IF;
        END IF;
        IF problem IS NULL THEN
            INSERT INTO outbox_applied (message_id, revision, aggregate_id, lease_version, transaction_id)
            VALUES (wanted, key_revision, message.aggregate_id, message.lease_version,
                    pg_current_xact_id());
            -- The dispatcher trusts the response, so a crash must not undo the commit.
            IF current_setting('synchronous_commit') = 'off' THEN
                PERFORM set_config('synchronous_commit', 'on', true);
            END IF;
            -- P11. `identity` is what a restore does not change. A message that has a cause may be
            -- a replay with a new id, so it is known by that cause. Two inboxes are two consumers,
            -- and `--apply-again` is a deliberate repeat.
            PERFORM set_config('outbox.cause', jsonb_build_object(
                'source', message.source, 'id', message.producer_id,
                'identity', jsonb_build_array(
                    current_schema(),
                    coalesce(message.first_identity,
                             jsonb_build_array(message.source, message.producer_id)),
                    cardinality(message.actions) - key_revision),
                'handling', (extract(epoch FROM clock_timestamp()) * 1000000)::bigint)::text, true);
            RETURN true;
        END IF;
    ELSE
        SELECT a.revision, a.transaction_id, a.applied_at INTO applied
        FROM outbox_applied AS a WHERE a.message_id = wanted;
        IF NOT FOUND THEN
            problem := 'was not applied, but a later message of its aggregate was: roll back, and '
                       'run `outbox verify` on this schema';
        ELSIF applied.transaction_id = pg_current_xact_id_if_assigned() THEN
            -- A statement calls this once for each row, and again after it has waited for a row.
            is_earlier_statement := outbox_statement_sees_record(wanted);
            -- A wrapper function runs a statement of its own for each row, so all rows but the first
            -- would get false. That looks like a function that is given one message twice, as in a
            -- test. So it is an error only while a statement that writes is calling the wrapper.
            GET DIAGNOSTICS callers = PG_CONTEXT;
            IF is_earlier_statement AND applied.applied_at >= statement_timestamp() AND strpos(callers, E'\n') > 0 THEN
                problem := format('message %s was passed to outbox_apply again through a function, where only '
                                  'the first call is true: call that function once, not for each row', wanted);
                -- Each statement of the call stack is quoted after "SQL", from the innermost outward.
                IF concat(current_query(), regexp_replace(callers, '^.*\moutbox_apply\M', '')) ~*
                    ('(^|\nSQL[^"\n]*")(\s|/\*([^*]|\*+[^*/])*\*+/|--[^\n]*\n|(begin|start|set)\M[^;]*;)*'
                     || '(with|insert|update|delete|merge)\M')
                THEN
                    RAISE EXCEPTION '%', problem USING ERRCODE = 'object_not_in_prerequisite_state';
                END IF;
                RAISE WARNING 'outbox: %', problem;
            END IF;
            RETURN NOT is_earlier_statement;
        ELSIF 'replace' = ANY (revisions[applied.revision + 1:]) THEN
            problem := 'was applied before an operator replaced it, so the new contents cannot be '
                       'applied: roll back, and skip it';
        ELSIF (key_revision > applied.revision OR outbox_requires_apply())
            AND (SELECT e.effect FROM outbox_effects(ARRAY[wanted]) AS e) = 'refused'
        THEN
            problem := 'was recorded by a request that then failed, so its effect may be missing: '
                       'roll back, and see `outbox status`';
        ELSE
            RETURN false;
        END IF;
    END IF;
    RAISE EXCEPTION 'message % %', wanted, problem USING ERRCODE = 'object_not_in_prerequisite_state';
END
$$;

-- 4. A replacement keeps the cause, and a binary body stays one. A copy is a deliberate repeat, so it
-- has no cause.
CREATE OR REPLACE FUNCTION outbox_repaired(INOUT stored anyelement, changes jsonb, OUT problem text)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    message record := stored;
    is_text boolean := message.headers ->> 'outbox:body' = 'text';
    body text := CASE WHEN is_text THEN message.payload #>> '{}' ELSE message.payload::text END;
    raw_headers text := message.headers - 'outbox:body';
    -- New headers do not change what caused the message, unless the operator removes that one.
    cause CONSTANT text := CASE WHEN (changes -> 'without_headers' ? 'outbox-cause') IS NOT TRUE
                                THEN message.headers ->> 'outbox-cause' END;
    fields jsonb;
    parsed record;
BEGIN
    -- A received message: the limits of SQS do not apply, and outbox_inbox restores its identity.
    IF message.headers ?& '{outbox:source,outbox:id}' THEN
        message.aggregate_type := coalesce(changes ->> 'aggregate_type', message.aggregate_type);
        message.event_type := coalesce(changes ->> 'event_type', message.event_type);
        message.payload := coalesce(to_jsonb(changes ->> 'payload'), message.payload);
        message.headers := ((jsonb_strip_nulls(jsonb_build_object('outbox-binary', message.headers -> 'outbox-binary'))
                             || coalesce((changes ->> 'headers')::jsonb, message.headers))
                            - ARRAY(SELECT jsonb_array_elements_text(changes -> 'without_headers')))
                           || '{"outbox:body": "text"}';
        message.headers := outbox_with_cause(message.headers, cause);
        stored := message;
        problem := CASE
            WHEN changes ->> 'aggregate_id' <> message.aggregate_id
            THEN 'a received message stays in its message group: omit --set-aggregate-id'
            WHEN message.payload = 'null' THEN 'it has no payload: provide one with --payload-file'
            WHEN octet_length(message.payload::text) + octet_length(message.headers::text) > 4190000
            THEN 'it would exceed 4 MiB as JSON: provide a smaller payload' END;
        RETURN;
    END IF;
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
    IF is_text AND changes ->> 'headers' IS NOT NULL THEN
        -- The headers of an invalid message need not be JSON.
        parsed := outbox_parse('', '', '', '', raw_headers, '{}', true, true);
        IF parsed.headers ->> 'outbox-binary' IS NOT NULL THEN
            changes := changes || jsonb_build_object('headers',
                (jsonb_build_object('outbox-binary', parsed.headers -> 'outbox-binary')
                 || (changes ->> 'headers')::jsonb)::text);
        END IF;
    END IF;
    parsed := outbox_parse(
        message.aggregate_type, message.aggregate_id, message.event_type,
        coalesce(changes ->> 'payload', body), coalesce(changes ->> 'headers', raw_headers),
        ARRAY(SELECT jsonb_array_elements_text(changes -> 'without_headers')), true,
        is_text OR (changes ->> 'is_text')::boolean);
    message.payload := parsed.payload;
    message.headers := outbox_with_cause(parsed.headers, cause);
    stored := message;
    problem := parsed.problem;
END
$$;

CREATE OR REPLACE FUNCTION outbox_resend_obstacle(message_id bigint, as_copy boolean) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    m outbox;
BEGIN
    SELECT * INTO m FROM outbox AS o WHERE o.id = message_id;
    RETURN CASE
        WHEN NOT FOUND THEN 'purged'
        WHEN m.headers ->> 'outbox:body' = 'erased' THEN 'erased'
        WHEN m.status <> 'done' OR m.skip_reason IS NOT NULL THEN 'unsendable'
        WHEN NOT as_copy THEN NULL
        -- A copy needs room for one more header. The limits of SQS do not apply to a handler.
        WHEN m.size_bytes > 4194000 THEN 'unsendable'
        WHEN m.headers ? 'outbox:id' OR starts_with(m.queue, 'webhook:') THEN NULL
        WHEN outbox_refusal(m.aggregate_type, 'any', m.event_type, m.payload,
                            m.headers - 'outbox-cause'
                                || jsonb_build_object('outbox-original-id', m.id::text),
                            true) IS NOT NULL THEN 'unsendable' END;
END
$$;

CREATE OR REPLACE FUNCTION outbox_resend_copy(resend bigint, ids bigint[])
RETURNS TABLE (original_id bigint, result text, copy_id bigint) LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET lock_timeout = '50ms' AS $$
DECLARE
    m record;
BEGIN
    FOREACH original_id IN ARRAY ids LOOP
        SELECT o.*, outbox_resend_obstacle(o.id, true) AS obstacle INTO m
        FROM outbox AS o WHERE o.id = original_id;
        result := CASE WHEN FOUND THEN coalesce(m.obstacle, 'resent') ELSE 'purged' END;
        copy_id := NULL;
        IF result = 'resent' THEN
            BEGIN
                IF m.ordered THEN
                    INSERT INTO outbox_guard (aggregate_id) VALUES (m.aggregate_id)
                    ON CONFLICT (aggregate_id)
                    DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
                ELSE
                    -- The trigger outbox_unordered appends the new id.
                    m.aggregate_id := regexp_replace(m.aggregate_id, '#[0-9]+$', '');
                END IF;
                -- In an inbox, the copy gets an id that its producer cannot use.
                m.headers := m.headers - 'outbox-cause' || jsonb_strip_nulls(jsonb_build_object(
                    'outbox-original-id', coalesce(m.headers ->> 'outbox:id', m.id::text),
                    'outbox:id', (m.headers ->> 'outbox:id') || '-again-' || resend));
                INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, ordered)
                VALUES (m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, m.ordered)
                RETURNING id INTO copy_id;
                INSERT INTO outbox_received (message_id, source, producer_id, aggregate_id, digest)
                SELECT copy_id, r.source, m.headers ->> 'outbox:id', r.aggregate_id, r.digest
                FROM outbox_received AS r WHERE r.message_id = original_id;
            EXCEPTION WHEN lock_not_available THEN
                -- Yield, so that a producer does not become the victim of a deadlock.
                RETURN;
            END;
        END IF;
        RETURN NEXT;
    END LOOP;
END
$$;

-- 5. Purges and erasure.
CREATE OR REPLACE FUNCTION outbox_forget_traits() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF TG_OP = 'DELETE' THEN
        DELETE FROM outbox_received_traits WHERE message_id = OLD.message_id;
        DELETE FROM outbox_received_cause WHERE message_id = OLD.message_id;
    ELSIF NEW.digest IS NULL THEN
        UPDATE outbox_received_traits SET body_hash = NULL WHERE message_id = OLD.message_id;
        UPDATE outbox_received_cause SET digest = NULL WHERE message_id = OLD.message_id;
    END IF;
    RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION outbox_delete_replaced() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM outbox_replaced WHERE true;
        DELETE FROM outbox_failure WHERE true;
        DELETE FROM outbox_cause WHERE true;
        RETURN NULL;
    END IF;
    IF EXISTS (SELECT FROM outbox_replaced) THEN
        DELETE FROM outbox_replaced AS r WHERE r.message_id IN (SELECT d.id FROM deleted AS d);
    END IF;
    IF EXISTS (SELECT FROM outbox_failure) THEN
        DELETE FROM outbox_failure AS f WHERE f.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    DELETE FROM outbox_cause AS c WHERE c.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    RETURN NULL;
END
$$;

-- 6. Ownership and privileges.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    name text;
    privilege text;
BEGIN
    EXECUTE format('ALTER FUNCTION outbox_is_other_server OWNER TO %s', owner);
    EXECUTE format('ALTER TABLE outbox_cause OWNER TO %s', owner);
    EXECUTE format('ALTER TABLE outbox_received_cause OWNER TO %s', owner);
    FOREACH name IN ARRAY ARRAY['outbox_with_cause', 'outbox_record_cause', 'outbox_percent_decode',
                                'outbox_receive_replay'] LOOP
        EXECUTE format('ALTER FUNCTION %I OWNER TO %s', name, owner);
        EXECUTE format('REVOKE ALL ON FUNCTION %I FROM PUBLIC', name);
    END LOOP;
    FOREACH name IN ARRAY ARRAY['outbox_record_cause', 'outbox_receive', 'outbox_apply',
                                'outbox_resend_obstacle', 'outbox_resend_copy', 'outbox_forget_traits',
                                'outbox_delete_replaced', 'outbox_repaired'] LOOP
        EXECUTE format('ALTER FUNCTION %I SET search_path = %s, pg_temp', name, schema);
    END LOOP;
    FOR privilege, name IN
        SELECT DISTINCT rule.gets, g.grantee::regrole::text
        FROM (VALUES
            ('SELECT', 'last_error', 'SELECT ON outbox_cause'),
            ('SELECT', 'last_error', 'SELECT (message_id, original_id, handling, key, place, is_dropped, '
                                     'sender, source, producer_id) ON outbox_received_cause'),
            ('UPDATE', 'headers', 'EXECUTE ON FUNCTION outbox_with_cause')
        ) AS rule (has, on_column, gets)
        JOIN pg_class AS c ON c.oid = 'outbox'::regclass
        JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attname = rule.on_column
        CROSS JOIN aclexplode(c.relacl || a.attacl) AS g
        WHERE g.privilege_type = rule.has AND g.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT %s TO %s', privilege, name);
    END LOOP;
END
$$;
