-- Today's schema, generated from a freshly migrated database by `make schema`. Do not edit.
-- `outbox check` compares a database with this file, and `outbox migrate` repairs from it.
-- It is not an installer: use `outbox migrate`. :"schema" stands for the schema of the outbox.

--- table outbox
CREATE TABLE outbox (
    id bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    aggregate_type text NOT NULL,
    aggregate_id text COLLATE "C" NOT NULL,
    event_type text NOT NULL,
    payload jsonb NOT NULL,
    headers jsonb NOT NULL DEFAULT '{}'::jsonb,
    created_at timestamp with time zone NOT NULL DEFAULT now(),
    status text NOT NULL DEFAULT 'pending'::text,
    available_at timestamp with time zone NOT NULL DEFAULT now(),
    attempts integer NOT NULL DEFAULT 0,
    lease_owner text,
    lease_until timestamp with time zone,
    lease_version bigint NOT NULL DEFAULT 0,
    parked boolean NOT NULL DEFAULT false,
    last_error text,
    done_at timestamp with time zone,
    skip_reason text,
    broker_message_id text,
    broker_sequence text,
    size_bytes integer NOT NULL GENERATED ALWAYS AS (octet_length(payload::text) + octet_length(headers::text)) STORED,
    first_tried_at timestamp with time zone,
    died_at timestamp with time zone,
    newest_at_death bigint,
    ordered boolean NOT NULL DEFAULT true,
    queue text
) WITH (
    fillfactor=80,
    autovacuum_vacuum_scale_factor=0.01,
    autovacuum_vacuum_threshold=1000,
    autovacuum_vacuum_insert_scale_factor=0.05,
    autovacuum_analyze_scale_factor=0.02,
    autovacuum_analyze_threshold=1000,
    autovacuum_vacuum_cost_delay=1
);

--- sequence outbox_id_seq on outbox
ALTER SEQUENCE outbox_id_seq AS bigint INCREMENT 1
    MINVALUE 1 MAXVALUE 9223372036854775807 CACHE 1 NO CYCLE;
ALTER SEQUENCE outbox_id_seq SET LOGGED;

--- constraint outbox_aggregate_id_not_empty on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_aggregate_id_not_empty
    CHECK (aggregate_id <> ''::text);

--- constraint outbox_aggregate_type_not_empty on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_aggregate_type_not_empty
    CHECK (aggregate_type <> ''::text);

--- constraint outbox_attempts_not_negative on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_attempts_not_negative
    CHECK (attempts >= 0);

--- constraint outbox_died_at_null_unless_dead on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_died_at_null_unless_dead
    CHECK (died_at IS NULL OR status = 'dead'::text);

--- constraint outbox_done_at_when_done on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_done_at_when_done
    CHECK ((status = 'done'::text) = (done_at IS NOT NULL));

--- constraint outbox_event_type_not_empty on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_event_type_not_empty
    CHECK (event_type <> ''::text);

--- constraint outbox_first_tried_at_in_calendar on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_first_tried_at_in_calendar
    CHECK (first_tried_at >= '0001-01-01 00:00:00+00'::timestamp with time zone
        AND first_tried_at < '10000-01-01 00:00:00+00'::timestamp with time zone);

--- constraint outbox_headers_object on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_headers_object
    CHECK (jsonb_typeof(headers) = 'object'::text);

--- constraint outbox_id_positive on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_id_positive
    CHECK (id > 0);

--- constraint outbox_lease_while_processing on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_lease_while_processing
    CHECK ((status = 'processing'::text) = (lease_until IS NOT NULL)
        AND (status = 'processing'::text) = (lease_owner IS NOT NULL));

--- constraint outbox_pkey on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_pkey
    PRIMARY KEY (id);

--- constraint outbox_size_bounded on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_size_bounded
    CHECK (size_bytes <= 4194304);

--- constraint outbox_skipped_is_done on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_skipped_is_done
    CHECK (skip_reason IS NULL OR status = 'done'::text);

--- constraint outbox_status_known on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_status_known
    CHECK (status = ANY (ARRAY['pending'::text, 'processing'::text, 'done'::text, 'dead'::text]));

--- constraint outbox_times_in_calendar on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_times_in_calendar
    CHECK (created_at >= '0001-01-01 00:00:00+00'::timestamp with time zone
        AND created_at < '10000-01-01 00:00:00+00'::timestamp with time zone
        AND available_at >= '0001-01-01 00:00:00+00'::timestamp with time zone
        AND available_at < '10000-01-01 00:00:00+00'::timestamp with time zone
        AND lease_until >= '0001-01-01 00:00:00+00'::timestamp with time zone
        AND lease_until < '10000-01-01 00:00:00+00'::timestamp with time zone
        AND done_at >= '0001-01-01 00:00:00+00'::timestamp with time zone
        AND done_at < '10000-01-01 00:00:00+00'::timestamp with time zone);

--- index outbox_dead on outbox
CREATE INDEX outbox_dead ON outbox USING btree (id)
    WHERE (status = 'dead'::text);

--- index outbox_done on outbox
CREATE INDEX outbox_done ON outbox USING btree (done_at, id)
    WHERE (status = 'done'::text);

--- index outbox_leased on outbox
CREATE INDEX outbox_leased ON outbox USING btree (lease_until, id)
    WHERE (status = 'processing'::text);

--- index outbox_parked on outbox
CREATE INDEX outbox_parked ON outbox USING btree (aggregate_id, id)
    WHERE ((status = 'pending'::text) AND parked);

--- index outbox_ready on outbox
CREATE INDEX outbox_ready ON outbox USING btree (available_at, id)
    WHERE ((status = 'pending'::text) AND (NOT parked));

--- index outbox_unfinished on outbox
CREATE INDEX outbox_unfinished ON outbox USING btree (aggregate_id, id)
    WHERE (status = ANY (ARRAY['pending'::text, 'processing'::text, 'dead'::text]));

--- table outbox_audit
CREATE TABLE outbox_audit (
    id bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    answered_at timestamp with time zone NOT NULL DEFAULT now(),
    answered_by text NOT NULL,
    action text NOT NULL,
    kind text COLLATE "C" NOT NULL,
    name text COLLATE "C" NOT NULL,
    aggregate_id text COLLATE "C",
    reason text,
    before jsonb NOT NULL,
    after jsonb NOT NULL,
    login text DEFAULT SESSION_USER
);

--- sequence outbox_audit_id_seq on outbox_audit
ALTER SEQUENCE outbox_audit_id_seq AS bigint INCREMENT 1
    MINVALUE 1 MAXVALUE 9223372036854775807 CACHE 1 NO CYCLE;
ALTER SEQUENCE outbox_audit_id_seq SET LOGGED;

--- constraint outbox_audit_action_known on outbox_audit
ALTER TABLE outbox_audit ADD CONSTRAINT outbox_audit_action_known
    CHECK (action = ANY (ARRAY['retry'::text, 'replace'::text, 'skip'::text, 'hold'::text, 'unhold'::text, 'recover'::text, 'source'::text]));

--- constraint outbox_audit_by_not_empty on outbox_audit
ALTER TABLE outbox_audit ADD CONSTRAINT outbox_audit_by_not_empty
    CHECK (answered_by <> ''::text);

--- constraint outbox_audit_kind_known on outbox_audit
ALTER TABLE outbox_audit ADD CONSTRAINT outbox_audit_kind_known
    CHECK (kind = ANY (ARRAY['message'::text, 'aggregate'::text, 'aggregate_type'::text, 'queue'::text, 'outbox'::text]));

--- constraint outbox_audit_pkey on outbox_audit
ALTER TABLE outbox_audit ADD CONSTRAINT outbox_audit_pkey
    PRIMARY KEY (id);

--- constraint outbox_audit_reason_given on outbox_audit
ALTER TABLE outbox_audit ADD CONSTRAINT outbox_audit_reason_given
    CHECK ((action = ANY (ARRAY['retry'::text, 'unhold'::text, 'recover'::text])) OR reason <> ''::text);

--- index outbox_audit_aggregate on outbox_audit
CREATE INDEX outbox_audit_aggregate ON outbox_audit USING btree (aggregate_id, id);

--- index outbox_audit_name on outbox_audit
CREATE INDEX outbox_audit_name ON outbox_audit USING btree (kind, name, id);

--- table outbox_destination
CREATE TABLE outbox_destination (
    kind text COLLATE "C" NOT NULL,
    name text COLLATE "C" NOT NULL,
    reported_at timestamp with time zone NOT NULL DEFAULT now(),
    reported_by text NOT NULL,
    trouble text,
    error text,
    since timestamp with time zone,
    ends_at timestamp with time zone,
    routes jsonb,
    routes_until timestamp with time zone
);

--- constraint outbox_destination_kind_known on outbox_destination
ALTER TABLE outbox_destination ADD CONSTRAINT outbox_destination_kind_known
    CHECK (kind = ANY (ARRAY['aggregate_type'::text, 'queue'::text, 'dispatcher'::text]));

--- constraint outbox_destination_pkey on outbox_destination
ALTER TABLE outbox_destination ADD CONSTRAINT outbox_destination_pkey
    PRIMARY KEY (kind, name);

--- constraint outbox_destination_trouble_has_times on outbox_destination
ALTER TABLE outbox_destination ADD CONSTRAINT outbox_destination_trouble_has_times
    CHECK ((trouble IS NULL) = (since IS NULL)
        AND (trouble IS NULL) = (ends_at IS NULL));

--- table outbox_guard
CREATE UNLOGGED TABLE outbox_guard (
    aggregate_id text COLLATE "C" NOT NULL
);

--- constraint outbox_guard_pkey on outbox_guard
ALTER TABLE outbox_guard ADD CONSTRAINT outbox_guard_pkey
    PRIMARY KEY (aggregate_id);

--- table outbox_hold
CREATE TABLE outbox_hold (
    kind text COLLATE "C" NOT NULL,
    name text COLLATE "C" NOT NULL,
    reason text NOT NULL,
    held_by text NOT NULL,
    held_at timestamp with time zone NOT NULL DEFAULT now()
);

--- constraint outbox_hold_kind_known on outbox_hold
ALTER TABLE outbox_hold ADD CONSTRAINT outbox_hold_kind_known
    CHECK (kind = ANY (ARRAY['aggregate'::text, 'aggregate_type'::text, 'queue'::text]));

--- constraint outbox_hold_name_not_empty on outbox_hold
ALTER TABLE outbox_hold ADD CONSTRAINT outbox_hold_name_not_empty
    CHECK (name <> ''::text);

--- constraint outbox_hold_pkey on outbox_hold
ALTER TABLE outbox_hold ADD CONSTRAINT outbox_hold_pkey
    PRIMARY KEY (kind, name);

--- constraint outbox_hold_reason_not_empty on outbox_hold
ALTER TABLE outbox_hold ADD CONSTRAINT outbox_hold_reason_not_empty
    CHECK (reason <> ''::text);

--- table outbox_identity
CREATE TABLE outbox_identity (
    one boolean NOT NULL DEFAULT true,
    source text COLLATE "C" NOT NULL DEFAULT outbox_location(),
    location text NOT NULL DEFAULT outbox_location()
);

--- constraint outbox_identity_one_row on outbox_identity
ALTER TABLE outbox_identity ADD CONSTRAINT outbox_identity_one_row
    CHECK (one);

--- constraint outbox_identity_pkey on outbox_identity
ALTER TABLE outbox_identity ADD CONSTRAINT outbox_identity_pkey
    PRIMARY KEY (one);

--- constraint outbox_identity_source_valid on outbox_identity
ALTER TABLE outbox_identity ADD CONSTRAINT outbox_identity_source_valid
    CHECK (source ~ '^[!-~]{1,107}$'::text);

--- table outbox_replaced
CREATE TABLE outbox_replaced (
    message_id bigint NOT NULL,
    audit_id bigint NOT NULL,
    payload jsonb,
    headers jsonb
);

--- constraint outbox_replaced_pkey on outbox_replaced
ALTER TABLE outbox_replaced ADD CONSTRAINT outbox_replaced_pkey
    PRIMARY KEY (message_id, audit_id);

--- table outbox_sample
CREATE TABLE outbox_sample (
    one boolean NOT NULL DEFAULT true,
    taken_at timestamp with time zone NOT NULL DEFAULT '1970-01-01 00:00:00+00'::timestamp with time zone,
    took_seconds double precision NOT NULL DEFAULT 0,
    pending bigint NOT NULL DEFAULT 0,
    processing bigint NOT NULL DEFAULT 0,
    done bigint NOT NULL DEFAULT 0,
    dead bigint NOT NULL DEFAULT 0,
    parked bigint NOT NULL DEFAULT 0,
    expired_leases bigint NOT NULL DEFAULT 0,
    gated_aggregates bigint NOT NULL DEFAULT 0,
    waiting_behind_gates bigint NOT NULL DEFAULT 0,
    by_attempts bigint[] NOT NULL DEFAULT '{0,0,0,0,0,0,0}'::bigint[],
    highest_attempts integer NOT NULL DEFAULT 0,
    oldest_pending_at timestamp with time zone,
    oldest_due_at timestamp with time zone,
    oldest_gate_at timestamp with time zone,
    oldest_done_at timestamp with time zone,
    purged bigint NOT NULL DEFAULT 0,
    held_aggregates bigint NOT NULL DEFAULT 0,
    purging_until timestamp with time zone NOT NULL DEFAULT '1970-01-01 00:00:00+00'::timestamp with time zone
) WITH (
    fillfactor=10
);

--- constraint outbox_sample_one_row on outbox_sample
ALTER TABLE outbox_sample ADD CONSTRAINT outbox_sample_one_row
    CHECK (one);

--- constraint outbox_sample_pkey on outbox_sample
ALTER TABLE outbox_sample ADD CONSTRAINT outbox_sample_pkey
    PRIMARY KEY (one);

--- sequence outbox_server
CREATE SEQUENCE IF NOT EXISTS outbox_server;
ALTER SEQUENCE outbox_server AS bigint INCREMENT 1
    MINVALUE 1 MAXVALUE 9223372036854775807 CACHE 1 NO CYCLE;
ALTER SEQUENCE outbox_server SET LOGGED;

--- sequence outbox_sleep
CREATE SEQUENCE IF NOT EXISTS outbox_sleep;
ALTER SEQUENCE outbox_sleep AS bigint INCREMENT 1
    MINVALUE 1 MAXVALUE 9223372036854775807 CACHE 1 NO CYCLE;
ALTER SEQUENCE outbox_sleep SET LOGGED;

--- view outbox_new_message
CREATE OR REPLACE VIEW outbox_new_message AS
 SELECT NULL::bigint AS id,
    NULL::text AS aggregate_type,
    NULL::text AS aggregate_id,
    NULL::text AS event_type,
    NULL::jsonb AS payload,
    NULL::jsonb AS headers,
    NULL::timestamp with time zone AS available_at,
    NULL::boolean AS ordered,
    NULL::timestamp with time zone AS created_at
  WHERE false;

--- function outbox_advance_ids(boolean)
CREATE OR REPLACE FUNCTION outbox_advance_ids(is_forced boolean)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    margin bigint := 0;
    used bigint;
    reached bigint;
BEGIN
    BEGIN
        PERFORM pg_advisory_xact_lock(hashtextextended('outbox recover', 0));
        IF pg_sequence_last_value('outbox_server') = outbox_server_key() THEN
            IF NOT is_forced THEN
                -- Another producer made the jump while this one waited.
                RAISE SQLSTATE 'OBOX1';
            END IF;
            margin := 1000000;
            -- Right after a jump, wait for the clock. Ids that are ahead of it could be reused
            -- after the next restore.
            used := pg_sequence_last_value(ids);
            reached := date_part('epoch', clock_timestamp()) * 1000000;
            IF abs(reached - used) < margin THEN
                PERFORM pg_sleep((used + margin - reached) / 1000000.0);
            END IF;
            -- Sends new INSERT statements to the lock above.
            PERFORM setval('outbox_server', 1);
        END IF;
        used := (SELECT o.id FROM outbox AS o ORDER BY o.id DESC LIMIT 1);
        used := greatest(pg_sequence_last_value(ids), used, 0);
        reached := date_part('epoch', clock_timestamp()) * 1000000;
        -- A wrong clock stops no producer. JavaScript has no exact integer above 2^53.
        IF reached <= used OR reached >= 9007199254740992 THEN
            reached := used + 1000000000;
        END IF;
        reached := setval(ids, greatest(reached, used + margin));
        PERFORM setval('outbox_server', outbox_server_key());
        RAISE LOG 'outbox: message ids continue from %, ahead of all that a failover or a restore '
            'may have lost', reached + 1;
        -- The rollback releases the lock before the producer commits. Sequences keep their values.
        RAISE SQLSTATE 'OBOX1';
    EXCEPTION WHEN SQLSTATE 'OBOX1' THEN
    END;
    RETURN reached + 1;
END
$function$;

--- function outbox_audit_is_kept()
CREATE OR REPLACE FUNCTION outbox_audit_is_kept()
 RETURNS trigger
 LANGUAGE plpgsql
AS $function$
BEGIN
    RAISE EXCEPTION 'outbox_audit is append-only: what was answered stays on record';
END
$function$;

--- function outbox_enqueue(text, text, text, jsonb, jsonb, timestamp with time zone, boolean)
CREATE OR REPLACE FUNCTION outbox_enqueue(aggregate_type text, aggregate_id text, event_type text, payload jsonb, headers jsonb DEFAULT '{}'::jsonb, available_at timestamp with time zone DEFAULT now(), ordered boolean DEFAULT true)
 RETURNS bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
#variable_conflict use_column
DECLARE
    refusal CONSTANT text := outbox_refusal(outbox_enqueue.aggregate_type, outbox_enqueue.aggregate_id, outbox_enqueue.event_type,
                                            outbox_enqueue.payload, outbox_enqueue.headers, outbox_enqueue.ordered);
    new_id bigint;
BEGIN
    IF refusal IS NOT NULL THEN
        RAISE EXCEPTION '%', refusal USING ERRCODE = 'check_violation';
    END IF;
    IF outbox_enqueue.ordered THEN
        IF current_setting('lock_timeout') = '0' THEN
            INSERT INTO outbox_guard (aggregate_id) VALUES (outbox_enqueue.aggregate_id)
            ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
        ELSE
            PERFORM outbox_guard_in_time(outbox_enqueue.aggregate_id);
        END IF;
    END IF;
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at, ordered)
    VALUES (outbox_enqueue.aggregate_type, outbox_enqueue.aggregate_id, outbox_enqueue.event_type, outbox_enqueue.payload,
            outbox_enqueue.headers, outbox_enqueue.available_at, outbox_enqueue.ordered)
    RETURNING id INTO new_id;
    RETURN new_id;
END
$function$;

--- function outbox_guard_in_time(text)
CREATE OR REPLACE FUNCTION outbox_guard_in_time(aggregate_id text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
#variable_conflict use_column
BEGIN
    INSERT INTO outbox_guard (aggregate_id) VALUES (outbox_guard_in_time.aggregate_id)
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
EXCEPTION WHEN lock_not_available THEN
    RAISE EXCEPTION 'another transaction has written a message for aggregate % and did not end within lock_timeout (%): repeat yours, and write messages last, right before the commit',
        outbox_guard_in_time.aggregate_id, current_setting('lock_timeout')
        USING ERRCODE = 'lock_not_available';
END
$function$;

--- function outbox_guard_insert()
CREATE OR REPLACE FUNCTION outbox_guard_insert()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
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
    IF current_setting('lock_timeout') = '0' THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (NEW.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    ELSE
        PERFORM outbox_guard_in_time(NEW.aggregate_id);
    END IF;
    -- its first id was drawn before this waited
    NEW.id := nextval(ids);
    RETURN NEW;
END
$function$;

--- function outbox_location()
CREATE OR REPLACE FUNCTION outbox_location()
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    cluster_id bigint;
BEGIN
    IF has_function_privilege('pg_control_system()', 'EXECUTE') THEN
        cluster_id := (SELECT c.system_identifier FROM pg_control_system() AS c);
    END IF;
    RETURN left(md5(concat_ws('/',
        cluster_id,
        (SELECT d.oid FROM pg_database AS d WHERE d.datname = current_database()),
        'outbox'::regclass::oid)), 12);
END
$function$;

--- function outbox_new_message_insert()
CREATE OR REPLACE FUNCTION outbox_new_message_insert()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF NEW.id IS NOT NULL THEN
        RAISE EXCEPTION 'id is given: leave it to the outbox, which gives ids in the order of the messages' USING ERRCODE = 'check_violation';
    END IF;
    NEW.headers := coalesce(NEW.headers, '{}');
    NEW.available_at := coalesce(NEW.available_at, now());
    NEW.ordered := coalesce(NEW.ordered, true);
    NEW.created_at := now();
    NEW.id := outbox_enqueue(NEW.aggregate_type, NEW.aggregate_id, NEW.event_type, NEW.payload, NEW.headers, NEW.available_at, NEW.ordered);
    RETURN NEW;
END
$function$;

--- function outbox_oldest_program()
CREATE OR REPLACE FUNCTION outbox_oldest_program()
 RETURNS integer
 LANGUAGE sql
 IMMUTABLE
AS $function$SELECT 18$function$;

--- function outbox_other_server()
CREATE OR REPLACE FUNCTION outbox_other_server()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    -- The trigger's condition runs as the producer. On PostgreSQL 18 it is always true for a role
    -- that may not read the sequence.
    IF pg_sequence_last_value('outbox_server') IS DISTINCT FROM outbox_server_key() THEN
        PERFORM outbox_advance_ids(false);
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_recover()
CREATE OR REPLACE FUNCTION outbox_recover()
 RETURNS bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    RETURN outbox_advance_ids(true);
END
$function$;

--- function outbox_refusal(text, text, text, jsonb, jsonb, boolean)
CREATE OR REPLACE FUNCTION outbox_refusal(aggregate_type text, aggregate_id text, event_type text, payload jsonb, headers jsonb, ordered boolean)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    -- what XML 1.0 does not have
    no_character CONSTANT text := '[\u0001-\u0008\u000B\u000C\u000E-\u001F\uFFFE\uFFFF]';
    longest CONSTANT integer := CASE WHEN ordered THEN 128 ELSE 108 END;
    size bigint := octet_length(payload::text);
    header record;
BEGIN
    IF aggregate_type = '' THEN RETURN 'aggregate_type is empty: provide a value'; END IF;
    IF aggregate_id = '' THEN RETURN 'aggregate_id is empty: provide a value'; END IF;
    IF event_type = '' THEN RETURN 'event_type is empty: provide a value'; END IF;
    IF aggregate_id COLLATE "C" ~ '[^!-~]' THEN
        RETURN format('aggregate_id contains ''%s'': SQS allows only ASCII letters, digits and punctuation',
                      substring(aggregate_id COLLATE "C" FROM '[^!-~]'));
    END IF;
    IF length(aggregate_id) > longest THEN
        RETURN format('aggregate_id has %s characters: SQS requires a message group id of 1 to 128%s', length(aggregate_id),
                      CASE WHEN NOT ordered THEN ', of which an unordered message needs 20 for its own id' ELSE '' END);
    END IF;
    IF payload::text ~ '[\uFFFE\uFFFF]' THEN RETURN 'payload contains U+FFFE or U+FFFF: SQS does not allow this character'; END IF;
    IF event_type ~ no_character THEN RETURN 'attribute "event-type" contains a character that SQS does not allow'; END IF;
    IF aggregate_type ~ no_character THEN RETURN 'attribute "aggregate-type" contains a character that SQS does not allow'; END IF;
    IF headers <> '{}' THEN
        IF jsonb_typeof(headers) <> 'object' THEN RETURN 'headers must be a JSON object: write {"name": "value"}'; END IF;
        IF (SELECT count(*) > 7 FROM jsonb_object_keys(headers)) THEN
            RETURN format('%s headers: SQS allows 10 attributes, and the outbox uses 3',
                          (SELECT count(*) FROM jsonb_object_keys(headers)));
        END IF;
        FOR header IN
            SELECT h.name, h.value #>> '{}' AS value FROM jsonb_each(headers) AS h (name, value) ORDER BY h.name COLLATE "C"
        LOOP
            size := size + octet_length(header.name) + octet_length(coalesce(header.value, 'null'));
            IF header.name !~ '^[A-Za-z0-9_.-]+$' OR length(header.name) > 256 OR header.name ~* '^(aws|amazon)\.' OR header.name ~ '^\.|\.$|\.\.'
                OR header.name IN ('outbox-id', 'event-type', 'aggregate-type') THEN
                RETURN format('header name "%s" is invalid in SQS, or reserved by the outbox', left(header.name, 64));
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
        RETURN format('at least %s bytes with attributes: the SQS maximum is 1048576; store the payload elsewhere and send a reference', size);
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_server_key()
CREATE OR REPLACE FUNCTION outbox_server_key()
 RETURNS bigint
 LANGUAGE plpgsql
 STABLE
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    RETURN (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
        + 'outbox'::regclass::oid::bigint + hashtext(current_database()::text COLLATE "C");
END
$function$;

--- function outbox_truncate()
CREATE OR REPLACE FUNCTION outbox_truncate()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    used bigint;
BEGIN
    IF TG_WHEN = 'BEFORE' THEN
        PERFORM set_config('outbox.used', coalesce(pg_sequence_last_value(ids)::text, ''), true);
        RETURN NULL;
    END IF;
    used := nullif(current_setting('outbox.used'), '');
    IF used > coalesce(pg_sequence_last_value(ids), 0) THEN
        PERFORM setval(ids, used);
        RAISE WARNING 'message ids continue from %: SQS and consumers drop messages whose ids they have seen', used + 1
            USING HINT = 'Where nothing was ever sent, as in a test, ALTER TABLE outbox ALTER COLUMN id RESTART begins at 1.';
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_unordered()
CREATE OR REPLACE FUNCTION outbox_unordered()
 RETURNS trigger
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF right(NEW.aggregate_id, length(NEW.id::text) + 1) <> '#' || NEW.id THEN
        NEW.aggregate_id := NEW.aggregate_id || '#' || NEW.id;
    END IF;
    RETURN NEW;
END
$function$;

--- function outbox_wake()
CREATE OR REPLACE FUNCTION outbox_wake()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    PERFORM setval('outbox_sleep', 1, false);
    PERFORM pg_notify('outbox_enqueued', '');
    RETURN NULL;
END
$function$;

--- function outbox_enqueue_text(text, text, text, text, text, timestamp with time zone, boolean)
CREATE OR REPLACE FUNCTION outbox_enqueue_text(aggregate_type text, aggregate_id text, event_type text, payload text, headers text DEFAULT '{}'::text, available_at timestamp with time zone DEFAULT now(), ordered boolean DEFAULT true)
 RETURNS bigint
 LANGUAGE sql
RETURN outbox_enqueue(aggregate_type, aggregate_id, event_type, (payload)::jsonb, (headers)::jsonb, available_at, ordered);

--- trigger outbox_guard on outbox (optional)
CREATE OR REPLACE TRIGGER outbox_guard BEFORE INSERT ON outbox
    FOR EACH ROW WHEN (new.ordered)
    EXECUTE FUNCTION outbox_guard_insert();

--- trigger outbox_other_server on outbox
CREATE OR REPLACE TRIGGER outbox_other_server BEFORE INSERT ON outbox
    FOR EACH STATEMENT WHEN (pg_sequence_last_value('outbox_server'::regclass) IS DISTINCT FROM ((date_part('epoch'::text, pg_postmaster_start_time()) * 1000000::double precision)::bigint + 'outbox'::regclass::oid::bigint + hashtext(current_database()::text COLLATE "C")))
    EXECUTE FUNCTION outbox_other_server();

--- trigger outbox_truncate_after on outbox
CREATE OR REPLACE TRIGGER outbox_truncate_after AFTER TRUNCATE ON outbox
    FOR EACH STATEMENT
    EXECUTE FUNCTION outbox_truncate();

--- trigger outbox_truncate_before on outbox
CREATE OR REPLACE TRIGGER outbox_truncate_before BEFORE TRUNCATE ON outbox
    FOR EACH STATEMENT
    EXECUTE FUNCTION outbox_truncate();

--- trigger outbox_unordered on outbox
CREATE OR REPLACE TRIGGER outbox_unordered BEFORE INSERT ON outbox
    FOR EACH ROW WHEN (NOT new.ordered)
    EXECUTE FUNCTION outbox_unordered();

--- trigger outbox_wake on outbox
CREATE OR REPLACE TRIGGER outbox_wake AFTER INSERT ON outbox
    FOR EACH STATEMENT WHEN (pg_sequence_last_value('outbox_sleep'::regclass) IS NOT NULL)
    EXECUTE FUNCTION outbox_wake();

--- trigger outbox_audit_is_kept on outbox_audit
CREATE OR REPLACE TRIGGER outbox_audit_is_kept BEFORE DELETE OR UPDATE OR TRUNCATE ON outbox_audit
    FOR EACH STATEMENT
    EXECUTE FUNCTION outbox_audit_is_kept();

--- trigger outbox_new_message_insert on outbox_new_message
CREATE OR REPLACE TRIGGER outbox_new_message_insert INSTEAD OF INSERT ON outbox_new_message
    FOR EACH ROW
    EXECUTE FUNCTION outbox_new_message_insert();

--- revoke EXECUTE on outbox_advance_ids(boolean)
REVOKE EXECUTE ON FUNCTION outbox_advance_ids(boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_enqueue(text, text, text, jsonb, jsonb, timestamp with time zone, boolean)
REVOKE EXECUTE ON FUNCTION outbox_enqueue(text, text, text, jsonb, jsonb, timestamp with time zone, boolean) FROM PUBLIC;

--- grant EXECUTE on outbox_enqueue_text(text, text, text, text, text, timestamp with time zone, boolean)
GRANT EXECUTE ON FUNCTION outbox_enqueue_text(text, text, text, text, text, timestamp with time zone, boolean) TO PUBLIC;

--- revoke EXECUTE on outbox_guard_in_time(text)
REVOKE EXECUTE ON FUNCTION outbox_guard_in_time(text) FROM PUBLIC;

--- grant SELECT on outbox_identity
GRANT SELECT ON outbox_identity TO PUBLIC;

--- grant EXECUTE on outbox_location()
GRANT EXECUTE ON FUNCTION outbox_location() TO PUBLIC;

--- revoke EXECUTE on outbox_recover()
REVOKE EXECUTE ON FUNCTION outbox_recover() FROM PUBLIC;

--- grant SELECT on outbox_server
GRANT SELECT ON outbox_server TO PUBLIC;

--- revoke EXECUTE on outbox_server_key()
REVOKE EXECUTE ON FUNCTION outbox_server_key() FROM PUBLIC;

--- grant SELECT on outbox_sleep
GRANT SELECT ON outbox_sleep TO PUBLIC;

--- row required on outbox_identity
INSERT INTO outbox_identity DEFAULT VALUES;

--- row required on outbox_sample
INSERT INTO outbox_sample DEFAULT VALUES;
