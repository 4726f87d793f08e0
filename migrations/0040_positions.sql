-- An inbox keeps its position in each Kafka partition, and one rule identifies a record.
-- Neither scans nor rewrites a table.

-- 1. Positions and gaps.
CREATE TABLE outbox_position (
    source        text COLLATE "C" NOT NULL,
    partition     integer NOT NULL,
    next_offset   bigint NOT NULL,
    first_offset  bigint,
    unread_from   bigint NOT NULL,
    last_offset   bigint,
    last_checksum bigint,
    is_committed  boolean NOT NULL DEFAULT false,
    PRIMARY KEY (source, partition)
) WITH (fillfactor = 20);
COMMENT ON TABLE outbox_position IS 'How far this inbox has stored each partition of a Kafka topic';
COMMENT ON COLUMN outbox_position.first_offset IS
    'Where the inbox began to read; NULL if a receiver without positions did';
COMMENT ON COLUMN outbox_position.unread_from IS 'Records below it may have been received before';
COMMENT ON COLUMN outbox_position.last_checksum IS
    'Of the record at last_offset; NULL if it was deleted. Another record there shows that the log was replaced';
COMMENT ON COLUMN outbox_position.is_committed IS
    'The consumer group has had an offset for it, which brokers delete with the topic';

CREATE TABLE outbox_gap (
    source      text COLLATE "C" NOT NULL,
    partition   integer NOT NULL,
    cause       text COLLATE "C" NOT NULL CONSTRAINT outbox_gap_cause_known
                CHECK (cause IN ('expired', 'replaced', 'unconfirmed')),
    from_offset bigint NOT NULL,
    offsets     bigint,
    found_at    timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (source, partition, cause)
);
COMMENT ON TABLE outbox_gap IS
    'Records that left a Kafka partition unread, until an operator runs `outbox acknowledge`';
COMMENT ON COLUMN outbox_gap.offsets IS 'How many were passed; NULL if that is unknown';

ALTER TABLE outbox_audit
    DROP CONSTRAINT outbox_audit_action_known,
    ADD CONSTRAINT outbox_audit_action_known CHECK (
        action IN ('retry', 'replace', 'skip', 'hold', 'unhold', 'recover', 'source', 'erase', 'resend',
                   'cancel', 'view', 'reapply', 'reschedule', 'repartition', 'acknowledge')) NOT VALID;

-- Each change has the position `before`, as the receiver knows it. Another one means that a second
-- receiver has the partition, or that the database has lost commits.
CREATE FUNCTION outbox_advance_positions(changes jsonb) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    c record;
    after outbox_position;
BEGIN
    FOR c IN
        SELECT * FROM jsonb_to_recordset(changes)
            AS e (source text, partition integer, before jsonb, after jsonb, gap jsonb)
        ORDER BY e.source COLLATE "C", e.partition
    LOOP
        after := jsonb_populate_record(NULL::outbox_position, c.after);
        IF c.before IS NULL THEN
            INSERT INTO outbox_position (source, partition, next_offset, first_offset, unread_from)
            VALUES (c.source, c.partition, after.next_offset, after.first_offset, after.unread_from)
            ON CONFLICT DO NOTHING;
        ELSE
            UPDATE outbox_position AS p
            SET next_offset = after.next_offset, first_offset = after.first_offset,
                unread_from = after.unread_from, last_offset = after.last_offset,
                last_checksum = after.last_checksum, is_committed = after.is_committed
            WHERE p.source = c.source AND p.partition = c.partition
              AND p.next_offset = (c.before ->> 'next_offset')::bigint
              AND p.last_checksum IS NOT DISTINCT FROM (c.before ->> 'last_checksum')::bigint;
        END IF;
        IF NOT FOUND THEN
            RAISE no_data_found;
        END IF;
        IF c.gap IS NOT NULL THEN
            INSERT INTO outbox_gap AS g (source, partition, cause, from_offset, offsets)
            VALUES (c.source, c.partition, c.gap ->> 'cause', (c.gap ->> 'from_offset')::bigint,
                    (c.gap ->> 'offsets')::bigint)
            ON CONFLICT (source, partition, cause) DO UPDATE SET offsets = g.offsets + excluded.offsets;
        END IF;
    END LOOP;
    RETURN true;
EXCEPTION WHEN no_data_found THEN
    RETURN false;
END
$$;
COMMENT ON FUNCTION outbox_advance_positions IS
    'Internal: makes all changes or none. Only if it returns true may the transaction store their records';

-- 2. Identity. An outbox's record can also have the id header of another relay, such as Debezium.
CREATE TABLE outbox_received_alias (
    message_id  bigint PRIMARY KEY,
    source      text COLLATE "C" NOT NULL,
    producer_id text COLLATE "C" NOT NULL
);
CREATE INDEX outbox_received_alias_identity ON outbox_received_alias (producer_id, source);
COMMENT ON TABLE outbox_received_alias IS
    'The topic and the id header of each received message that has them beside an outbox''s id';

CREATE FUNCTION outbox_receive_alias(m record, id bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO outbox_received_alias (message_id, source, producer_id)
    VALUES (id, m.kafka ->> 'source', m.kafka ->> 'alias')
    -- A test cleaner may have restarted the ids without emptying this table.
    ON CONFLICT (message_id) DO UPDATE SET source = excluded.source, producer_id = excluded.producer_id;
END
$$;
COMMENT ON FUNCTION outbox_receive_alias IS 'Internal: records the id header of an outbox''s message';

-- m.kafka has what only the receiver knows:
--   source    kafka:TOPIC
--   alias     the id header of an outbox's record
--   added     the names of the headers that it got after it had left the outbox
--   isUnread  the inbox has never been at this offset, so the record's age does not matter
--   omitted   why the record was too large to pass
CREATE FUNCTION outbox_receive_kafka(m record) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    hash CONSTANT bigint := (outbox_receive_body(m.payload)).hash;
    event CONSTANT integer := hashtext(nullif(m.event_type, 'unknown'));
    written CONSTANT timestamptz := m.headers ->> 'outbox:time';
    alias CONSTANT text COLLATE "C" := m.kafka ->> 'alias';
    known_id bigint;
    is_same boolean;
BEGIN
    -- Two records of one identity are the same if their key, value and event type are.
    SELECT r.message_id,
           r.aggregate_id = m.aggregate_id
           AND (coalesce(r.digest = m.digest, true) OR EXISTS (
               SELECT FROM outbox_received_traits AS t
               WHERE t.message_id = r.message_id AND t.body_hash + 0 = hash
                 AND t.type_hash IS NOT DISTINCT FROM event
                 -- Two outboxes may have one source by mistake.
                 AND (m.outbox_id IS NULL OR t.written_at IS NOT DISTINCT FROM written)))
           AND NOT EXISTS (SELECT FROM outbox_received_alias AS a
                           WHERE a.message_id = r.message_id AND a.producer_id <> alias)
    INTO known_id, is_same
    FROM (SELECT * FROM outbox_received AS r WHERE r.producer_id = m.producer_id OFFSET 0) AS r
    WHERE r.source = m.source ORDER BY 2 DESC LIMIT 1;

    -- Two relays encode a row differently, so between them only the key is compared.
    IF known_id IS NULL AND m.outbox_id IS NULL THEN
        SELECT r.message_id, r.aggregate_id = m.aggregate_id INTO known_id, is_same
        FROM outbox_received_alias AS a CROSS JOIN LATERAL (
            SELECT * FROM outbox_received AS r WHERE r.message_id = a.message_id LIMIT 1) AS r
        WHERE a.producer_id = m.producer_id AND a.source = m.source ORDER BY 2 DESC LIMIT 1;
    ELSIF known_id IS NULL AND alias IS NOT NULL THEN
        SELECT r.message_id, r.aggregate_id = m.aggregate_id INTO known_id, is_same
        FROM (SELECT * FROM outbox_received AS r WHERE r.producer_id = alias OFFSET 0) AS r
        WHERE r.source = m.kafka ->> 'source' ORDER BY 2 DESC, 1 LIMIT 1;
        IF is_same THEN
            -- The other relay's copy becomes this message, so that `outbox reconcile` finds it.
            PERFORM outbox_receive_alias(m, known_id);
            UPDATE outbox_received AS r
            SET source = m.source, producer_id = m.producer_id, outbox_id = m.outbox_id,
                digest = CASE WHEN r.digest IS NOT NULL THEN m.digest END
            WHERE r.message_id = known_id;
            UPDATE outbox_received_traits AS t
            SET is_foreign = false, written_at = written, type_hash = event,
                body_hash = CASE WHEN t.body_hash IS NOT NULL THEN hash END
            WHERE t.message_id = known_id;
        END IF;
    END IF;

    IF is_same THEN
        RETURN 'duplicate';
    ELSIF known_id IS NOT NULL THEN
        RETURN format('ConflictingId: message %s has the same producer''s id, but another key, value '
                      'or type; compare the two', known_id);
    ELSIF m.outbox_id IS NOT NULL THEN
        RETURN outbox_receive_verdict(m);
    END IF;
    RETURN coalesce(outbox_receive_by_body(m, hash), (
        SELECT 'PossibleDuplicate: the record of messages this old has expired, so it may have been applied'
        FROM outbox_received_horizon AS h
        WHERE h.source = m.source AND h.written_at >= written AND NOT m.kafka @> '{"isUnread": true}'));
END
$$;
COMMENT ON FUNCTION outbox_receive_kafka IS 'Internal: outbox_receive_verdict for a Kafka record';

CREATE OR REPLACE FUNCTION outbox_receive_by_body(m record, hash bigint) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    written CONSTANT timestamptz := m.headers ->> 'outbox:time';
    -- The id of a Kafka record that has none of its own: its partition, offset and timestamp.
    by_position CONSTANT text := '^[0-9]+-[0-9]+-[0-9]+$';
    alike bigint;
BEGIN
    IF starts_with(m.source, 'kafka:') AND m.outbox_id IS NULL AND m.producer_id !~ by_position THEN
        RETURN NULL;
    END IF;
    SELECT t.message_id INTO alike
    FROM (SELECT * FROM outbox_received_traits AS t
          -- With `=`, the planner could read the primary key backward instead.
          WHERE t.is_foreign = (m.outbox_id IS NOT NULL) AND t.body_hash BETWEEN hash AND hash
          ORDER BY t.body_hash DESC, t.message_id DESC LIMIT 100) AS t
    CROSS JOIN LATERAL (
        SELECT * FROM outbox_received AS r WHERE r.message_id = t.message_id LIMIT 1) AS r
    WHERE coalesce(t.type_hash = hashtext(nullif(m.event_type, 'unknown')), true)
      AND NOT (starts_with(r.source, 'kafka:') AND t.is_foreign AND r.producer_id !~ by_position)
      -- A copy must not stop every later message with a common body such as {}. It arrived after
      -- its original was written, and in another group it is taken for a copy of only one.
      AND (NOT t.is_foreign
           OR coalesce(written <= r.received_at, true)
              AND (SELECT o.skip_reason FROM outbox AS o WHERE o.id = t.message_id) IS NULL
              AND (written IS NOT NULL AND r.aggregate_id = m.aggregate_id
                   OR t.message_id > ALL (
                       SELECT own.message_id FROM outbox_received_traits AS own
                       WHERE NOT own.is_foreign AND own.body_hash BETWEEN hash AND hash
                       ORDER BY own.body_hash DESC, own.message_id DESC LIMIT 1)))
    LIMIT 1;
    RETURN 'PossibleDuplicate: message ' || alike || ' has the same body, and one of the two may be '
        'a copy that lost its attributes; compare the two';
END
$$;

CREATE OR REPLACE FUNCTION outbox_forget_traits() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF TG_OP = 'DELETE' THEN
        DELETE FROM outbox_received_traits WHERE message_id = OLD.message_id;
        DELETE FROM outbox_received_cause WHERE message_id = OLD.message_id;
        DELETE FROM outbox_received_alias WHERE message_id = OLD.message_id;
    ELSIF NEW.digest IS NULL THEN
        UPDATE outbox_received_traits SET body_hash = NULL WHERE message_id = OLD.message_id;
        UPDATE outbox_received_cause SET digest = NULL WHERE message_id = OLD.message_id;
    END IF;
    RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION outbox_receive(
    records text, OUT stored integer, OUT duplicates integer, OUT gated integer)
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    has_kafka CONSTANT boolean := strpos(records, '"kafkaTopic"') > 0;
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
            SELECT e.place, p.*, k.kafka,
                   CASE WHEN p.is_escaped OR octet_length(e.value::text) > 500000 OR k.kafka ? 'omitted'
                        THEN e.value::text END AS original
            FROM json_array_elements(records::json) WITH ORDINALITY AS e (value, place)
            CROSS JOIN LATERAL outbox_receive_parse(e.value::text) AS p
            LEFT JOIN LATERAL (SELECT j.value -> 'kafka' AS kafka FROM outbox_receive_json(e.value::text) AS j
                               WHERE has_kafka OFFSET 0) AS k ON true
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
        IF m.kafka IS NULL OR m.source = 'outbox:unknown' THEN
            verdict := outbox_receive_verdict(m);
        ELSE
            verdict := outbox_receive_kafka(m);
        END IF;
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

-- 3. Ownership and privileges.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    name text;
    privilege text;
BEGIN
    FOREACH name IN ARRAY ARRAY['outbox_position', 'outbox_gap', 'outbox_received_alias'] LOOP
        EXECUTE format('ALTER TABLE %I OWNER TO %s', name, owner);
    END LOOP;
    FOREACH name IN ARRAY ARRAY['outbox_advance_positions', 'outbox_receive_alias', 'outbox_receive_kafka'] LOOP
        EXECUTE format('ALTER FUNCTION %I OWNER TO %s', name, owner);
        EXECUTE format('REVOKE ALL ON FUNCTION %I FROM PUBLIC', name);
    END LOOP;
    FOREACH name IN ARRAY ARRAY['outbox_advance_positions', 'outbox_receive', 'outbox_forget_traits'] LOOP
        EXECUTE format('ALTER FUNCTION %I SET search_path = %s, pg_temp', name, schema);
    END LOOP;
    FOR privilege, name IN
        SELECT rule.gets, g.grantee::regrole::text
        FROM (VALUES
            ('outbox'::regclass, 'last_error', 'SELECT', 'SELECT ON outbox_gap'),
            ('outbox', 'last_error', 'SELECT',
             'SELECT (source, partition, next_offset, first_offset, unread_from, last_offset) ON outbox_position'),
            ('outbox_hold', 'held_by', 'INSERT', 'DELETE ON outbox_gap')
        ) AS rule (relation, on_column, has, gets)
        JOIN pg_class AS c ON c.oid = rule.relation
        JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attname = rule.on_column
        CROSS JOIN aclexplode(c.relacl || a.attacl) AS g
        WHERE g.privilege_type = rule.has AND g.grantee NOT IN (0, c.relowner)
        UNION
        -- Receivers.
        SELECT unnest(ARRAY['SELECT ON outbox_position', 'EXECUTE ON FUNCTION outbox_advance_positions']),
               g.grantee::regrole::text
        FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_receive(text)'::regprocedure AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT %s TO %s', privilege, name);
    END LOOP;
END
$$;
