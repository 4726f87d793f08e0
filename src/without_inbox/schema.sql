-- What a consumer needs in its own database. Run by `outbox migrate --consumer`, or copy it into
-- your own migrations. Safe to repeat, also beside running consumers. PostgreSQL 15 to 18.
--
-- Public: outbox_deduplicate, outbox_admitted and outbox_late_count. Functions named outbox_consumer_*
-- are internal. The table outbox_consumed has the marks of the legacy form, which earlier releases had.
-- Lock order for one aggregate: legacy mark, mark with source '', mark of the source, late entries.

-- One at a time: what two create at once is an error for one of them.
DO $$
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended('outbox consumer', 0));
END
$$;

-- The high-water marks of a consumer, in its own database: one row an aggregate, whatever number of messages it had.
CREATE TABLE IF NOT EXISTS outbox_consumed (
    aggregate_id text   COLLATE "C" NOT NULL,
    last_id      bigint NOT NULL,

    CONSTRAINT outbox_consumed_pkey PRIMARY KEY (aggregate_id)
);

COMMENT ON TABLE outbox_consumed IS 'The highest outbox id applied of each aggregate (message group)';

-- High-water marks, never purged. Two kinds of row are special:
--   source ''    the highest id applied without a source; also the aggregate's lock across sources
--   consumer ''  the highest id that the legacy form applied
CREATE TABLE IF NOT EXISTS outbox_consumer_marks (
    mark           bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    last_id        bigint NOT NULL DEFAULT 0,
    -- For consumer '': outbox_consumed.last_id as these functions left it. If that is higher
    -- now, is_new has applied messages and recorded no ids. For a source: the last redriven id
    -- that has made one of its messages late.
    synced_id      bigint,
    consumer       text COLLATE "C" NOT NULL,
    source         text COLLATE "C" NOT NULL,
    aggregate_type text COLLATE "C" NOT NULL,
    aggregate_id   text COLLATE "C" NOT NULL,

    CONSTRAINT outbox_consumer_marks_key UNIQUE (aggregate_id, consumer, aggregate_type, source)
) WITH (fillfactor = 90);

-- A row proves that `id` was applied under its mark, and that no id between `previous_id` and `id`
-- was. So any row can be deleted at any time: its ids become unknown, never late or new.
CREATE TABLE IF NOT EXISTS outbox_consumer_ids (
    mark        bigint      NOT NULL,
    id          bigint      NOT NULL,
    previous_id bigint      NOT NULL,
    applied_at  timestamptz NOT NULL DEFAULT now(),

    PRIMARY KEY (mark, id)
);

-- Messages applied without a source: a dead-letter queue replaces the deduplication id. Never
-- purged, since no source's mark covers them.
CREATE TABLE IF NOT EXISTS outbox_consumer_redriven (
    mark             bigint NOT NULL,
    id               bigint NOT NULL,
    deduplication_id text COLLATE "C" NOT NULL,

    PRIMARY KEY (mark, id, deduplication_id)
);

-- Late and unknown messages. `message` is kept until the entry is applied or dismissed.
CREATE TABLE IF NOT EXISTS outbox_consumer_late (
    entry            bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id               bigint NOT NULL,
    received_at      timestamptz NOT NULL DEFAULT now(),
    consumer         text COLLATE "C" NOT NULL,
    source           text COLLATE "C" NOT NULL,
    aggregate_type   text COLLATE "C" NOT NULL,
    aggregate_id     text COLLATE "C" NOT NULL,
    deduplication_id text COLLATE "C" NOT NULL,
    result           text NOT NULL CHECK (result IN ('late', 'unknown')),
    cause            text NOT NULL,
    state            text NOT NULL DEFAULT 'open'
                     CHECK (state IN ('open', 'admitted', 'applied', 'dismissed')),
    message          text,

    CONSTRAINT outbox_consumer_late_key
        UNIQUE (aggregate_id, id, consumer, aggregate_type, deduplication_id)
);

-- Whether the legacy marks cover a consumer and a source. Source '' stands for every other source.
CREATE TABLE IF NOT EXISTS outbox_consumer_assignments (
    consumer  text COLLATE "C" NOT NULL CHECK (consumer <> ''),
    source    text COLLATE "C" NOT NULL,
    has_marks boolean NOT NULL,

    PRIMARY KEY (consumer, source),
    CONSTRAINT outbox_consumer_assignments_source CHECK (source <> '' OR NOT has_marks)
);

CREATE TABLE IF NOT EXISTS outbox_consumer_settings (
    singleton boolean  PRIMARY KEY DEFAULT true CHECK (singleton),
    -- A message can spend 14 days in a queue, and 14 more in its dead-letter queue.
    retention interval NOT NULL DEFAULT '30 days'
);

INSERT INTO outbox_consumer_settings DEFAULT VALUES ON CONFLICT DO NOTHING;

CREATE TABLE IF NOT EXISTS outbox_consumer_audit (
    id       bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    acted_at timestamptz NOT NULL DEFAULT now(),
    acted_by text NOT NULL,
    role     text NOT NULL DEFAULT session_user,
    action   text NOT NULL,
    subject  text NOT NULL,
    reason   text NOT NULL
);

-- CREATE INDEX IF NOT EXISTS would block running consumers even if the index exists.
DO $$
BEGIN
    IF to_regclass(format('%I.outbox_consumer_ids_age', current_schema())) IS NULL THEN
        CREATE INDEX outbox_consumer_ids_age ON outbox_consumer_ids (applied_at);
    END IF;
    IF to_regclass(format('%I.outbox_consumer_late_unresolved', current_schema())) IS NULL THEN
        CREATE INDEX outbox_consumer_late_unresolved ON outbox_consumer_late (entry)
        WHERE state = 'open' OR state = 'admitted';
    END IF;
END
$$;

-- Logical replication copies rows but no sequence. The argument is the identity column.
CREATE OR REPLACE FUNCTION outbox_consumer_advance_ids()
RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    ids  regclass := pg_get_serial_sequence(TG_RELID::regclass::text, TG_ARGV[0]);
    used bigint;
BEGIN
    EXECUTE format('SELECT max(%I) FROM %s', TG_ARGV[0], TG_RELID::regclass) INTO used;
    IF used > coalesce(pg_sequence_last_value(ids), 0) THEN
        BEGIN
            -- Without the lock, a second setval() could move the sequence backward.
            PERFORM pg_advisory_xact_lock(hashtextextended('outbox consumer ids', 0));
            PERFORM setval(ids, used) WHERE used > coalesce(pg_sequence_last_value(ids), 0);
            -- The rollback releases the lock. The sequence keeps its value.
            RAISE SQLSTATE 'OBOX1';
        EXCEPTION WHEN SQLSTATE 'OBOX1' THEN
        END;
    END IF;
    RETURN NULL;
END
$$;

DO $$
DECLARE
    missing record;
BEGIN
    FOR missing IN
        SELECT * FROM (VALUES
            ('outbox_consumer_audit'::regclass, 'id', 'true'),
            ('outbox_consumer_late', 'entry', 'true'),
            -- Every message writes here, so the function runs only while the sequence is unused.
            ('outbox_consumer_marks', 'mark', format('pg_sequence_last_value(%L) IS NULL',
                pg_get_serial_sequence('outbox_consumer_marks', 'mark')))
        ) AS t (relation, id, condition)
        WHERE NOT EXISTS (SELECT FROM pg_trigger
                          WHERE tgrelid = t.relation AND tgname = 'outbox_consumer_advance_ids')
    LOOP
        EXECUTE format('CREATE TRIGGER outbox_consumer_advance_ids BEFORE INSERT ON %s '
                       'FOR EACH STATEMENT WHEN (%s) EXECUTE FUNCTION outbox_consumer_advance_ids(%L)',
                       missing.relation, missing.condition, missing.id);
    END LOOP;
END
$$;

-- What one mark knows of an id: new, duplicate, late or unknown.
CREATE OR REPLACE FUNCTION outbox_consumer_lookup(m outbox_consumer_marks, message_id bigint)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    nearest outbox_consumer_ids;
BEGIN
    IF message_id >= m.last_id THEN
        RETURN CASE WHEN message_id = m.last_id THEN 'duplicate' ELSE 'new' END;
    END IF;
    IF m.source = '' AND m.consumer <> '' THEN
        PERFORM FROM outbox_consumer_redriven AS r WHERE r.mark = m.mark AND r.id = message_id;
        RETURN CASE WHEN FOUND THEN 'duplicate' ELSE 'late' END;
    END IF;
    SELECT * INTO nearest FROM outbox_consumer_ids AS i
    WHERE i.mark = m.mark AND i.id >= message_id ORDER BY i.id LIMIT 1;
    RETURN CASE WHEN nearest.id = message_id THEN 'duplicate'
                WHEN nearest.previous_id < message_id THEN 'late'
                ELSE 'unknown' END;
END
$$;

-- Records an id as applied, and enforces the retention. The caller has locked the aggregate.
CREATE OR REPLACE FUNCTION outbox_consumer_record(m outbox_consumer_marks, message_id bigint)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    successor outbox_consumer_ids;
    previous  bigint := m.last_id;
BEGIN
    IF message_id > m.last_id THEN
        UPDATE outbox_consumer_marks SET last_id = message_id WHERE mark = m.mark;
    ELSE
        -- An admitted message splits the gap that it falls into.
        SELECT * INTO successor FROM outbox_consumer_ids AS i
        WHERE i.mark = m.mark AND i.id > message_id ORDER BY i.id LIMIT 1;
        previous := least(successor.previous_id, message_id);
        UPDATE outbox_consumer_ids SET previous_id = message_id
        WHERE mark = m.mark AND id = successor.id AND previous_id < message_id;
    END IF;
    INSERT INTO outbox_consumer_ids (mark, id, previous_id) VALUES (m.mark, message_id, previous)
    ON CONFLICT DO NOTHING;

    -- One call in 32 purges up to 256 ids: eight times as fast as they are written.
    IF hashint8(message_id) & 31 = 0 THEN
        BEGIN
            DELETE FROM outbox_consumer_ids WHERE ctid = ANY (ARRAY(
                SELECT i.ctid FROM outbox_consumer_ids AS i
                WHERE i.applied_at < now() - (SELECT s.retention FROM outbox_consumer_settings AS s)
                ORDER BY i.applied_at LIMIT 256 FOR UPDATE SKIP LOCKED));
        EXCEPTION WHEN serialization_failure THEN
            NULL; -- under REPEATABLE READ: another consumer has purged them
        END;
    END IF;
END
$$;

-- Locks the legacy mark and raises it to the id, so that the legacy form will not apply that
-- message later. `legacy` describes what the legacy form had applied before this call.
CREATE OR REPLACE FUNCTION outbox_consumer_raise_legacy(
    aggregate text, message_id bigint, OUT is_raised boolean, OUT legacy outbox_consumer_marks)
LANGUAGE plpgsql AS $$
DECLARE
    old_id bigint := 0;
BEGIN
    -- On conflict this only locks the row.
    INSERT INTO outbox_consumed (aggregate_id, last_id) VALUES (aggregate, message_id)
    ON CONFLICT (aggregate_id) DO UPDATE SET last_id = excluded.last_id WHERE false;
    is_raised := FOUND;
    IF NOT is_raised THEN
        SELECT last_id INTO old_id FROM outbox_consumed WHERE aggregate_id = aggregate;
        UPDATE outbox_consumed SET last_id = message_id
        WHERE aggregate_id = aggregate AND last_id < message_id;
        is_raised := FOUND;
    END IF;
    INSERT INTO outbox_consumer_marks AS m
        (consumer, source, aggregate_type, aggregate_id, last_id, synced_id)
    VALUES ('', '', '', aggregate, old_id, greatest(old_id, message_id))
    ON CONFLICT ON CONSTRAINT outbox_consumer_marks_key DO UPDATE
    SET last_id = CASE WHEN old_id > m.synced_id THEN greatest(old_id, m.last_id) ELSE m.last_id END,
        synced_id = excluded.synced_id
    RETURNING * INTO legacy;
END
$$;

-- What the legacy marks know of a message, as far as they are assigned to its consumer: a result
-- of outbox_consumer_lookup, or same_id if that id may have been another consumer's or source's.
CREATE OR REPLACE FUNCTION outbox_consumer_lookup_legacy(
    consumer_name text, source_name text, aggregate text, message_id bigint)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    assigned record;
    result   text;
BEGIN
    SELECT bool_or(a.has_marks) FILTER (WHERE a.source = source_name) AS this_source,
           bool_or(a.has_marks) FILTER (WHERE a.source = '') AS other_sources,
           bool_or(a.has_marks) AS any_source
    INTO assigned FROM outbox_consumer_assignments AS a WHERE a.consumer = consumer_name;
    IF NOT (CASE WHEN source_name = '' THEN assigned.any_source
                 ELSE coalesce(assigned.this_source, assigned.other_sources) END) THEN
        RETURN 'new';
    END IF;
    IF assigned.any_source IS NOT TRUE THEN
        IF EXISTS (SELECT FROM outbox_consumed) THEN
            RAISE EXCEPTION 'outbox_consumed has marks that are not assigned to consumer %, so a '
                'message of source % could be applied twice: run `outbox consumer assign` with '
                '--source if this consumer wrote them, or with --none if it is new',
                to_json(consumer_name), to_json(nullif(source_name, ''))
                USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
        RETURN 'new';
    END IF;

    -- A source that nobody named gets here too: the assignment may have a wrong name.
    result := outbox_consumer_lookup(
        (outbox_consumer_raise_legacy(aggregate, message_id)).legacy, message_id);
    IF result = 'duplicate' THEN
        PERFORM FROM outbox_consumer_assignments AS a
        WHERE a.has_marks AND (a.consumer, a.source) <> (consumer_name, source_name);
        RETURN CASE WHEN FOUND THEN 'same_id' ELSE result END;
    END IF;
    RETURN result;
END
$$;

-- What the consumer's other marks of the aggregate know of a message. They matter only where a
-- source is missing, on this message or on one applied before. Returns null if nothing objects.
CREATE OR REPLACE FUNCTION outbox_consumer_lookup_redriven(
    sourceless outbox_consumer_marks, source_name text, message_id bigint)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    results text[];
    own     outbox_consumer_marks;
BEGIN
    results := ARRAY(
        SELECT outbox_consumer_lookup(m, message_id) FROM outbox_consumer_marks AS m
        WHERE (m.aggregate_id, m.consumer, m.aggregate_type)
              = (sourceless.aggregate_id, sourceless.consumer, sourceless.aggregate_type)
          AND m.source NOT IN ('', source_name));
    IF source_name = '' OR results = '{}' THEN
        results := results || outbox_consumer_lookup(sourceless, message_id);
        -- A redriven id from an outbox that is ahead would make every message of this source late. So
        -- only the first is, unless the id can be this source's own: the source has been seen to reach
        -- it, or the consumer has legacy marks, which are those of one outbox.
        IF source_name <> '' AND results = '{late}' THEN
            SELECT * INTO own FROM outbox_consumer_marks AS m
            WHERE (m.aggregate_id, m.consumer, m.aggregate_type, m.source)
                  = (sourceless.aggregate_id, sourceless.consumer, sourceless.aggregate_type, source_name)
              AND m.last_id < message_id;
            IF own.synced_id IS DISTINCT FROM sourceless.last_id THEN
                UPDATE outbox_consumer_marks SET synced_id = sourceless.last_id WHERE mark = own.mark;
            ELSIF NOT EXISTS (SELECT FROM outbox_consumer_assignments AS a
                              WHERE a.consumer = own.consumer AND a.has_marks)
                AND NOT EXISTS (
                    SELECT FROM (SELECT i.mark, i.id FROM outbox_consumer_ids AS i
                                 ORDER BY i.applied_at DESC LIMIT 1000) AS recent
                    WHERE recent.id >= sourceless.last_id AND source_name
                          = (SELECT m.source FROM outbox_consumer_marks AS m WHERE m.mark = recent.mark))
            THEN
                RETURN NULL;
            END IF;
        END IF;
    ELSE
        -- With several sources, a higher id without a source proves nothing about order.
        results := ARRAY[nullif(outbox_consumer_lookup(sourceless, message_id), 'late')];
    END IF;
    RETURN CASE WHEN 'duplicate' = ANY (results) THEN 'same_id'
                WHEN 'unknown' = ANY (results) THEN 'unknown'
                WHEN 'late' = ANY (results) THEN 'late' END;
END
$$;

-- Lists a message that is not applied, unless it is listed already, and warns. Returns its result.
CREATE OR REPLACE FUNCTION outbox_consumer_report(
    m outbox_consumer_marks, deduplication text, message_id bigint, why text, contents text)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    late outbox_consumer_late;
BEGIN
    -- An operator who dismissed a copy of this message may have applied it manually.
    PERFORM FROM outbox_consumer_late AS l
    WHERE (l.aggregate_id, l.id, l.state) = (m.aggregate_id, message_id, 'dismissed')
      AND ('' IN (l.consumer, m.consumer) OR l.consumer = m.consumer) AND '' IN (l.source, m.source);
    IF FOUND THEN
        why := 'same_id';
    END IF;
    INSERT INTO outbox_consumer_late AS l
        (consumer, source, aggregate_type, aggregate_id, id, deduplication_id, result, cause, message)
    VALUES (m.consumer, m.source, m.aggregate_type, m.aggregate_id, message_id, deduplication,
            CASE why WHEN 'overtaken' THEN 'late' ELSE 'unknown' END, why, contents)
    ON CONFLICT ON CONSTRAINT outbox_consumer_late_key DO UPDATE SET state = l.state
    RETURNING * INTO late;
    RAISE WARNING 'outbox: % message % of aggregate % was not applied (%, entry %, %): '
        'see `outbox consumer late`',
        late.result, message_id, to_json(m.aggregate_id),
        coalesce('consumer ' || to_json(nullif(m.consumer, ''))::text, 'legacy form'),
        late.entry, late.state;
    RETURN late.result;
END
$$;

CREATE OR REPLACE FUNCTION outbox_deduplicate(
    consumer text, deduplication_id text, aggregate_type text, aggregate_id text, id bigint,
    message text)
RETURNS text LANGUAGE plpgsql SECURITY DEFINER AS $$
#variable_conflict use_variable
DECLARE
    suffix     text := '-' || id;
    source     text := CASE WHEN right(deduplication_id, length(suffix)) = suffix
                            THEN left(deduplication_id, -length(suffix)) ELSE '' END;
    missing    text := CASE
        WHEN coalesce(consumer, '') = '' THEN 'consumer is missing: pass the name of this consumer'
        WHEN coalesce(deduplication_id, '') = '' THEN
            'deduplication_id is missing: request the system attribute MessageDeduplicationId'
        WHEN coalesce(aggregate_type, '') = '' THEN
            'aggregate_type is missing: request the message attribute aggregate-type'
        WHEN coalesce(aggregate_id, '') = '' THEN
            'aggregate_id is missing: request the system attribute MessageGroupId'
        WHEN coalesce(id, 0) < 1 THEN
            'id is missing or not positive: request the message attribute outbox-id'
        WHEN coalesce(message, '') = '' THEN
            'message is missing: pass the whole message as text, to be stored if it is late' END;
    sourceless outbox_consumer_marks;
    own        outbox_consumer_marks;
    late       outbox_consumer_late;
    by_legacy  text;
    by_own     text;
    by_others  text;
    cause      text;
BEGIN
    IF missing IS NOT NULL THEN
        RAISE EXCEPTION '%', missing USING ERRCODE = 'invalid_parameter_value';
    END IF;
    by_legacy := outbox_consumer_lookup_legacy(consumer, source, aggregate_id, id);

    -- A write, not just a lock: under REPEATABLE READ, a caller with a stale snapshot must fail.
    INSERT INTO outbox_consumer_marks AS m (consumer, source, aggregate_type, aggregate_id)
    VALUES (consumer, '', aggregate_type, aggregate_id)
    ON CONFLICT ON CONSTRAINT outbox_consumer_marks_key DO UPDATE SET last_id = m.last_id
    RETURNING * INTO sourceless;
    SELECT * INTO own FROM outbox_consumer_marks AS m
    WHERE (m.aggregate_id, m.consumer, m.aggregate_type, m.source)
          = (aggregate_id, consumer, aggregate_type, source);
    IF NOT FOUND THEN
        INSERT INTO outbox_consumer_marks (consumer, source, aggregate_type, aggregate_id)
        VALUES (consumer, source, aggregate_type, aggregate_id) RETURNING * INTO own;
    END IF;

    IF source <> '' THEN
        by_own := outbox_consumer_lookup(own, id);
    ELSE
        SELECT 'duplicate' INTO by_own FROM outbox_consumer_redriven AS r
        WHERE (r.mark, r.id, r.deduplication_id) = (own.mark, id, deduplication_id);
    END IF;
    IF source = '' OR id <= sourceless.last_id THEN
        by_others := outbox_consumer_lookup_redriven(sourceless, source, id);
    END IF;
    SELECT * INTO late FROM outbox_consumer_late AS l
    WHERE (l.aggregate_id, l.id, l.consumer, l.aggregate_type, l.deduplication_id)
          = (aggregate_id, id, consumer, aggregate_type, deduplication_id)
    FOR UPDATE;
    cause := CASE WHEN late.state IN ('open', 'dismissed') THEN late.cause
                  WHEN 'same_id' IN (by_legacy, by_others) THEN 'same_id'
                  WHEN by_legacy = 'unknown' THEN 'legacy_mark'
                  WHEN 'unknown' IN (by_own, by_others) THEN 'expired'
                  WHEN 'late' IN (by_legacy, by_own, by_others) THEN 'overtaken' END;

    IF late.state = 'admitted' THEN
        UPDATE outbox_consumer_late AS l SET state = 'applied', message = NULL
        WHERE l.entry = late.entry;
    END IF;
    IF 'duplicate' IN (by_own, by_legacy) THEN
        RETURN 'duplicate';
    ELSIF cause IS NOT NULL AND late.state IS DISTINCT FROM 'admitted' THEN
        RETURN CASE WHEN late.state = 'applied' THEN 'duplicate'
                    ELSE outbox_consumer_report(own, deduplication_id, id, cause, message) END;
    END IF;

    IF source <> '' THEN
        PERFORM outbox_consumer_record(own, id);
    ELSE
        INSERT INTO outbox_consumer_redriven VALUES (own.mark, id, deduplication_id);
        UPDATE outbox_consumer_marks AS m SET last_id = id WHERE m.mark = own.mark AND m.last_id < id;
    END IF;
    -- A copy may be listed under another deduplication id. It is no longer safe to admit.
    UPDATE outbox_consumer_late AS l SET result = 'unknown', cause = 'same_id', state = 'open'
    WHERE (l.aggregate_id, l.id) = (aggregate_id, id)
      AND (l.consumer, l.aggregate_type) IN ((consumer, aggregate_type), ('', ''))
      AND '' IN (l.source, source) AND l.state NOT IN ('applied', 'dismissed');
    RETURN 'new';
END
$$;

COMMENT ON FUNCTION outbox_deduplicate IS 'Returns new, duplicate, late or unknown. Call it in the '
    'transaction of the change, apply the message only if it is new, and commit in every case';

CREATE OR REPLACE FUNCTION outbox_admitted(consumer text) RETURNS TABLE (message text)
LANGUAGE sql STABLE SECURITY DEFINER AS $$
    SELECT l.message FROM outbox_consumer_late AS l
    WHERE l.state = 'admitted' AND l.consumer = outbox_admitted.consumer
    ORDER BY l.id, l.entry LIMIT 100
$$;

COMMENT ON FUNCTION outbox_admitted IS 'Up to 100 late messages that an operator has admitted, in '
    'id order. Handle each like a message from the queue';

CREATE OR REPLACE FUNCTION outbox_late_count() RETURNS bigint
LANGUAGE sql STABLE SECURITY DEFINER AS $$
    SELECT count(*) FROM outbox_consumer_late WHERE state = 'open' OR state = 'admitted'
$$;

COMMENT ON FUNCTION outbox_late_count IS 'Late and unknown messages that are neither applied nor '
    'dismissed. Alert if it is not 0';

DO $$
DECLARE
    here   oid := (SELECT oid FROM pg_namespace WHERE nspname = current_schema());
    legacy regprocedure := to_regprocedure(format('%I.outbox_consume(text, bigint)', current_schema()));
    -- What is installed keeps its owner, and runs as that role whoever migrates.
    owner  regrole := (SELECT proowner FROM pg_proc WHERE oid = coalesce(legacy::oid, 'outbox_deduplicate'::regproc::oid));
    object record;
BEGIN
    -- The legacy form drops late messages. Its callers can switch only once its marks are assigned.
    IF legacy IS NOT NULL
        AND (EXISTS (SELECT FROM outbox_consumer_assignments) OR NOT EXISTS (SELECT FROM outbox_consumed))
    THEN
        EXECUTE format('DROP FUNCTION %s', legacy);
    END IF;

    FOR object IN
        SELECT oid::regprocedure AS name, prosecdef FROM pg_proc
        WHERE pronamespace = here AND proname IN (
            'outbox_deduplicate', 'outbox_admitted', 'outbox_late_count',
            'outbox_consumer_lookup', 'outbox_consumer_lookup_legacy', 'outbox_consumer_record',
            'outbox_consumer_lookup_redriven', 'outbox_consumer_raise_legacy',
            'outbox_consumer_report', 'outbox_consumer_advance_ids')
    LOOP
        EXECUTE format('ALTER FUNCTION %s OWNER TO %s', object.name, owner);
        EXECUTE format('REVOKE ALL ON FUNCTION %s FROM PUBLIC', object.name);
        -- Independent of the caller's search_path, and of statistics taken while tables were empty.
        IF object.prosecdef THEN
            EXECUTE format('ALTER FUNCTION %s SET search_path = %I, pg_temp SET jit = off '
                           'SET enable_seqscan = off SET enable_bitmapscan = off '
                           'SET plan_cache_mode = force_generic_plan', object.name, current_schema());
        END IF;
    END LOOP;
    FOR object IN
        SELECT oid::regclass AS name FROM pg_class
        WHERE relnamespace = here AND relowner <> owner
          AND relname ~ '^outbox_consumer_(marks|ids|redriven|late|assignments|settings|audit)$'
    LOOP
        EXECUTE format('ALTER TABLE %s OWNER TO %s', object.name, owner);
    END LOOP;
END
$$;

-- It reveals one number, which `outbox status` and `outbox check` read under any role.
GRANT EXECUTE ON FUNCTION outbox_late_count TO PUBLIC;
