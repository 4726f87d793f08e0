-- When a scheduled message became due, and which aggregate a producer waits for.
-- Neither scans nor rewrites a table.

-- 1. A backoff, a release and unparking all overwrite available_at, so a trigger keeps the time
-- that the producer asked for. It serves every way to insert, and no program has to maintain it.
ALTER TABLE outbox ADD COLUMN scheduled_at timestamptz;
COMMENT ON COLUMN outbox.scheduled_at IS
    'The available_at with which the message was written; NULL if it was due at once';

CREATE FUNCTION outbox_keep_schedule() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    -- The default is no schedule, even if created_at is given and earlier.
    NEW.scheduled_at := nullif(NEW.available_at, now());
    RETURN NEW;
END
$$;

CREATE TRIGGER outbox_keep_schedule BEFORE INSERT ON outbox
    FOR EACH ROW WHEN (NEW.available_at > NEW.created_at) EXECUTE FUNCTION outbox_keep_schedule();

-- When a message first became due, or will. Every age counts from then. PostgreSQL inlines it.
CREATE FUNCTION outbox_due_at(
    created_at timestamptz, scheduled_at timestamptz, available_at timestamptz,
    first_tried_at timestamptz)
RETURNS timestamptz LANGUAGE sql STABLE AS $$
    SELECT CASE
        -- Also a message that was scheduled before this migration, or by an UPDATE.
        WHEN first_tried_at IS NULL AND available_at > now() THEN available_at
        WHEN scheduled_at IS NULL THEN created_at
        -- An operator's retry makes it due before its time.
        ELSE greatest(created_at, least(scheduled_at, available_at, first_tried_at)) END
$$;

-- 2. The guard row of a new aggregate is uncommitted while it is held, so no other session can
-- read its key. Therefore a producer shows the key in its application_name while it takes the
-- guard, as `guard: KEY | NAME`, and src/inspect/sql/guard_waits.sql reads it there.
--
-- The cast to `name` cuts the text to 63 bytes, for which set_config would send a notice. The
-- assignments to `setting` cost less than PERFORM, and these few lines less than a function call.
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
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at,
                        ordered)
    VALUES (outbox_enqueue.aggregate_type, outbox_enqueue.aggregate_id, outbox_enqueue.event_type,
            outbox_enqueue.payload, outbox_enqueue.headers, outbox_enqueue.available_at,
            outbox_enqueue.ordered)
    RETURNING id INTO new_id;
    RETURN new_id;
END
$$;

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
    -- its first id was drawn before this waited
    NEW.id := nextval(ids);
    RETURN NEW;
END
$$;

CREATE OR REPLACE FUNCTION outbox_adopt_lock(aggregate_ids text[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    application CONSTANT name := current_setting('application_name');
    setting text;
BEGIN
    INSERT INTO outbox_guard (aggregate_id)
    SELECT sorted.id
    FROM (SELECT DISTINCT a.id COLLATE "C" AS id
          FROM unnest(aggregate_ids) AS a (id)
          WHERE octet_length(a.id) BETWEEN 1 AND 512
          ORDER BY 1
          OFFSET 0) AS sorted
    WHERE set_config('application_name',
                     ('guard: ' || sorted.id || ' | ' || application::text)::name, true) IS NOT NULL
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    setting := set_config('application_name', application, true);
END
$$;

-- 3. Ownership and privileges.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    name text;
BEGIN
    EXECUTE format('ALTER FUNCTION outbox_due_at OWNER TO %s', owner);
    EXECUTE format('ALTER FUNCTION outbox_keep_schedule OWNER TO %s', owner);
    GRANT EXECUTE ON FUNCTION outbox_due_at TO PUBLIC;
    REVOKE ALL ON FUNCTION outbox_keep_schedule FROM PUBLIC;
    FOREACH name IN ARRAY ARRAY['outbox_enqueue', 'outbox_enqueue_or_gate', 'outbox_guard_insert'] LOOP
        EXECUTE format('ALTER FUNCTION %I SET search_path = %s, pg_temp', name, schema);
    END LOOP;
    -- Whoever may read the state of messages may read their schedule, and look up a locked guard.
    FOR name IN
        SELECT DISTINCT g.grantee::regrole::text
        FROM pg_class AS c
        JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attname = 'available_at'
        CROSS JOIN aclexplode(c.relacl || a.attacl) AS g
        WHERE c.oid = 'outbox'::regclass AND g.privilege_type = 'SELECT'
          AND g.grantee NOT IN (0, c.relowner)
    LOOP
        IF NOT has_column_privilege(name::regrole, 'outbox', 'scheduled_at', 'SELECT') THEN
            EXECUTE format('GRANT SELECT (scheduled_at) ON outbox TO %s', name);
        END IF;
        IF NOT has_table_privilege(name::regrole, 'outbox_guard', 'SELECT') THEN
            EXECUTE format('GRANT SELECT (aggregate_id, ctid) ON outbox_guard TO %s', name);
        END IF;
    END LOOP;
END
$$;
