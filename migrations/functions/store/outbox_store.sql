-- Each array has one element per message, in arrival order. Those with a default describe what
-- a broker has done to a message, so a direct route omits them. An external event has passed no broker
-- and is no copy of an outbox's message, so only its source and id identify it.
--
-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_store(
    sources text[], producer_ids text[], outbox_ids bigint[], aggregate_types text[],
    aggregate_ids text[], event_types text[], bodies text[], message_headers jsonb[],
    digests bytea[] DEFAULT NULL, deduplication_ids text[] DEFAULT NULL,
    are_escaped boolean[] DEFAULT NULL, originals text[] DEFAULT NULL, from_kafka jsonb[] DEFAULT NULL,
    are_external boolean DEFAULT false, OUT stored integer, OUT duplicates integer, OUT gated integer)
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    has_sourceless CONSTANT boolean := no_source = ANY (sources);
    has_foreign CONSTANT boolean := array_position(outbox_ids, NULL) IS NOT NULL;
    subscribed CONSTANT text[] := ARRAY(SELECT s.event_type FROM outbox_subscription AS s);
    wanted integer[];
    hashes bigint[];
    ordinary integer[] := '{}';
    m record;
    next_row outbox;
    next_record outbox_received;
    next_traits outbox_received_traits;
    new_rows outbox[];
    new_records outbox_received[];
    new_traits outbox_received_traits[];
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
    ELSIF coalesce(cardinality(sources), 0) <> ANY (ARRAY[
        cardinality(producer_ids), cardinality(outbox_ids), cardinality(aggregate_types),
        cardinality(aggregate_ids), cardinality(event_types), cardinality(bodies),
        cardinality(message_headers)])
    THEN
        RAISE EXCEPTION 'the arrays differ in length: give each one element per message'
            USING ERRCODE = 'invalid_parameter_value';
    END IF;
    -- The caller acknowledges the messages after the commit.
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    stored := 0;
    duplicates := 0;
    gated := 0;
    FOR place IN 1 .. coalesce(cardinality(sources), 0) LOOP
        -- A message without a type may have lost it on its way. Nothing could resend an external one.
        CONTINUE WHEN subscribed <> '{}' AND NOT are_external
            AND regexp_replace(event_types[place] COLLATE "C", '([.]v[0-9]+)+$', '')
                <> ALL (subscribed || 'unknown'::text);
        wanted := array_append(wanted, place);
        CONTINUE WHEN are_external;
        hashes[place] := (outbox_receive_body(to_jsonb(bodies[place]))).hash;
    END LOOP;
    IF wanted IS NULL THEN
        RETURN;
    END IF;

    -- All locks come first, so that the next statement sees what their holders have committed.
    PERFORM outbox_receive_lock(has_sourceless, has_foreign AND NOT are_external);
    INSERT INTO outbox_guard (aggregate_id)
    SELECT DISTINCT aggregate_ids[place] COLLATE "C" FROM unnest(wanted) AS place ORDER BY 1
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    -- As any INSERT does before it draws ids: lock the table, and advance the ids after a restart.
    LOCK TABLE outbox IN ROW EXCLUSIVE MODE;
    IF outbox_is_other_server('outbox_server', 'outbox') THEN
        INSERT INTO outbox (aggregate_id) SELECT '' WHERE false;
    END IF;

    -- An ordinary message is from an outbox, resembles no record and no earlier message of this call,
    -- and has its aggregate's highest id so far. One query shows that for all, and they need no verdict.
    IF NOT (has_sourceless OR has_foreign) THEN
        ordinary := ARRAY(
            SELECT a.place
            FROM (SELECT u.*, max(u.outbox_id) OVER (PARTITION BY u.aggregate_id ORDER BY u.place) AS highest
                  FROM (SELECT unnest(aggregate_ids) COLLATE "C" AS aggregate_id,
                               unnest(outbox_ids) AS outbox_id,
                               generate_subscripts(outbox_ids, 1) AS place) AS u) AS a
            WHERE a.outbox_id = a.highest AND array_position(outbox_ids, a.outbox_id) = a.place
              AND NOT message_headers[a.place] ? 'outbox:moved-to'
              AND (from_kafka[a.place] ? 'alias') IS NOT TRUE
              AND NOT EXISTS (
                  SELECT FROM outbox_received AS r WHERE r.producer_id = producer_ids[a.place]
                  UNION ALL
                  SELECT FROM outbox_received_traits AS t
                  WHERE t.is_foreign AND t.body_hash = hashes[a.place]
                  UNION ALL
                  SELECT FROM outbox_received_expired AS e
                  WHERE e.aggregate_id = a.aggregate_id AND e.outbox_id >= a.outbox_id
                  UNION ALL
                  SELECT FROM outbox_received AS r
                  WHERE r.aggregate_id = a.aggregate_id AND r.source = sources[a.place]
                    AND r.outbox_id > a.outbox_id
                  UNION ALL
                  SELECT FROM outbox_received AS r
                  WHERE r.aggregate_id = a.aggregate_id AND r.source = no_source
                    AND r.outbox_id > a.outbox_id));
    END IF;

    FOR m IN
        SELECT place, nth, sources[place] AS source, producer_ids[place] AS producer_id,
               outbox_ids[place] AS outbox_id, aggregate_types[place] AS aggregate_type,
               aggregate_ids[place] AS aggregate_id, event_types[place] AS event_type,
               to_jsonb(bodies[place]) AS payload, message_headers[place] AS headers,
               digests[place] AS digest, deduplication_ids[place] AS deduplication_id,
               are_escaped[place] AS is_escaped, originals[place] AS original, from_kafka[place] AS kafka
        FROM unnest(wanted) WITH ORDINALITY AS w (place, nth)
    LOOP
        <<message>>
        BEGIN
            -- The digest that outbox_receive_parse gives the same message if it comes through a queue.
            m.digest := coalesce(m.digest, sha256(convert_to((
                m.headers - '{traceparent,tracestate,outbox:time,outbox:moved-to}'::text[]
                || jsonb_strip_nulls(jsonb_build_object(
                    'aggregate-type', m.aggregate_type, 'event-type', m.event_type,
                    'created-at', m.headers -> 'outbox:time')))::text
                || bodies[m.place], getdatabaseencoding())));
            m.headers := m.headers || jsonb_build_object(
                'outbox:body', 'text', 'outbox:source', m.source, 'outbox:id', m.producer_id);
            IF m.place = ANY (ordinary) THEN
                verdict := NULL;
            ELSIF are_external THEN
                verdict := outbox_receive_by_id(m, outbox_receive_body('""'));
            ELSIF m.kafka IS NULL OR m.source = no_source THEN
                verdict := outbox_receive_verdict(m);
            ELSE
                verdict := outbox_receive_kafka(m);
            END IF;
            EXIT message WHEN verdict = 'duplicate';

            next_row.id := nextval(ids);
            next_row.aggregate_type := m.aggregate_type;
            next_row.aggregate_id := m.aggregate_id;
            next_row.event_type := m.event_type;
            next_row.payload := m.payload;
            next_row.headers := m.headers;
            -- A handler may deduplicate by source and id, so two stored messages never share them.
            IF verdict IS NOT NULL OR m.source = no_source THEN
                PERFORM FROM (SELECT r.source FROM outbox_received AS r
                              WHERE r.producer_id = m.producer_id OFFSET 0) AS known
                WHERE known.source = m.source;
                IF FOUND THEN
                    next_row.headers := m.headers || jsonb_build_object(
                        'outbox:id', m.producer_id || '-conflict-' || next_row.id);
                END IF;
            END IF;
            IF m.kafka ? 'alias' THEN
                PERFORM outbox_receive_alias(m, next_row.id);
            END IF;
            -- A message with a conflicting id is not the one that its header describes.
            IF m.headers ? 'outbox-cause' AND next_row.headers -> 'outbox:id' = m.headers -> 'outbox:id' THEN
                -- What a tracer or a replicator has added differs in every replay.
                m.headers := m.headers - ARRAY(SELECT jsonb_array_elements_text(m.kafka -> 'added'));
                replay := outbox_receive_replay(m, next_row.id);
                IF replay = 'duplicate' THEN
                    -- The record shows `outbox reconcile` that it arrived, and drops its next delivery.
                    INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id)
                    VALUES (next_row.id, m.outbox_id, m.source, m.producer_id, m.aggregate_id);
                    EXIT message;
                END IF;
                verdict := coalesce(replay, verdict);
            END IF;
            IF m.is_escaped THEN
                verdict := concat_ws('. ', verdict, 'EscapedContent: it has characters that this '
                    'database cannot store, so they were kept as JSON escapes or Base64');
            END IF;
            next_row.last_error := verdict || ': retry admits it, skip dismisses it';
            IF m.kafka ? 'omitted' OR m.original IS NOT NULL
                AND octet_length(m.payload::text) + octet_length(m.headers::text) > 4194304
            THEN
                next_row.payload := 'null';
                next_row.headers := jsonb_build_object(
                    'outbox:body', 'invalid', 'outbox:source', m.source,
                    'outbox:id', next_row.headers -> 'outbox:id');
                next_row.last_error := concat_ws('. ', format('InvalidContent: %s: replace or skip it',
                    coalesce(m.kafka ->> 'omitted', 'it exceeds 4 MiB as JSON')), verdict);
            END IF;
            IF m.is_escaped OR next_row.payload = 'null' THEN
                INSERT INTO outbox_replaced (message_id, audit_id, original_payload, original_fields)
                VALUES (next_row.id, 0, m.original, '{}');
            END IF;

            next_record.message_id := next_row.id;
            next_record.outbox_id := m.outbox_id;
            next_record.source := m.source;
            next_record.producer_id := m.producer_id;
            next_record.aggregate_id := m.aggregate_id;
            next_record.digest := m.digest;
            next_traits.message_id := next_row.id;
            next_traits.written_at := m.headers ->> 'outbox:time';
            next_traits.body_hash := hashes[m.place];
            next_traits.type_hash := hashtext(nullif(m.event_type, 'unknown'));
            next_traits.is_foreign := m.outbox_id IS NULL;
            new_rows := array_append(new_rows, next_row);
            new_records := array_append(new_records, next_record);
            new_traits := array_append(new_traits, next_traits);
            gated := gated + (next_row.last_error IS NOT NULL)::integer;
        END;

        -- Records are written at the end, and before a verdict, which reads those of earlier messages.
        CONTINUE WHEN wanted[m.nth + 1] = ANY (ordinary) OR new_records IS NULL;
        WITH traits AS (
            INSERT INTO outbox_received_traits (message_id, written_at, body_hash, type_hash, is_foreign)
            SELECT t.message_id, t.written_at, t.body_hash, t.type_hash, t.is_foreign
            FROM unnest(new_traits) AS t
            -- A test cleaner may have restarted the ids without emptying this table.
            ON CONFLICT (message_id) DO NOTHING
        )
        INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id, digest)
        SELECT r.message_id, r.outbox_id, r.source, r.producer_id, r.aggregate_id, r.digest
        FROM unnest(new_records) AS r;
        new_records := NULL;
        new_traits := NULL;
    END LOOP;

    IF new_rows IS NOT NULL THEN
        -- The order guard, if installed, would replace the id that was drawn last.
        next_row.id := nextval(ids);
        INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, headers,
                            last_error, status, died_at, newest_at_death)
        OVERRIDING SYSTEM VALUE
        SELECT n.id, n.aggregate_type, n.aggregate_id, n.event_type, n.payload, n.headers,
               n.last_error, CASE WHEN n.last_error IS NULL THEN 'pending' ELSE 'dead' END,
               CASE WHEN n.last_error IS NOT NULL THEN now() END,
               CASE WHEN n.last_error IS NOT NULL THEN 0 END
        FROM unnest(new_rows) AS n;
        stored := cardinality(new_rows) - gated;
    END IF;
    duplicates := cardinality(wanted) - stored - gated;
END
$$;

COMMENT ON FUNCTION outbox_store IS
    'Internal: the one way into an inbox. It drops duplicates, and stores doubtful messages as gates';
