-- Schema compatibility, a stored source, route leases, and ids that only move forward.
-- PostgreSQL 15 to 18. Scans and rewrites nothing. One transaction, because programs for schema 17
-- accept no schema between theirs and this one.

-- First, as in every statement that also writes to one of the smaller tables.
DO $$ BEGIN LOCK TABLE outbox IN SHARE ROW EXCLUSIVE MODE; END $$;

-- 1. Compatibility. Programs read the number from the catalog, which needs no privilege and works
-- on every schema. Keep the body in this form.
CREATE FUNCTION outbox_oldest_program() RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT 18';

COMMENT ON FUNCTION outbox_oldest_program IS
    'The oldest program that may use this schema, as the schema version that it was built for';

-- 2. The source. Older programs compute this value at each start. Storing the same value keeps
-- deduplication ids stable during the rollout (P9).
CREATE FUNCTION outbox_location() RETURNS text LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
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
$$;

COMMENT ON FUNCTION outbox_location IS 'A hash of the cluster, database and table of this outbox';

CREATE TABLE outbox_identity (
    one      boolean NOT NULL DEFAULT true,
    source   text    COLLATE "C" NOT NULL DEFAULT outbox_location(),
    location text    NOT NULL DEFAULT outbox_location(),

    CONSTRAINT outbox_identity_pkey PRIMARY KEY (one),
    CONSTRAINT outbox_identity_one_row CHECK (one),
    CONSTRAINT outbox_identity_source_valid CHECK (source ~ '^[!-~]{1,107}$')
);

INSERT INTO outbox_identity DEFAULT VALUES;

COMMENT ON TABLE outbox_identity IS 'The identity of this outbox: one row, see `outbox source`';
COMMENT ON COLUMN outbox_identity.source IS 'The prefix of every deduplication id';
COMMENT ON COLUMN outbox_identity.location IS
    'outbox_location() when the source was set; differs in a logical copy and after pg_upgrade';

-- Every role could compute the source before, and every consumer sees it.
GRANT SELECT ON outbox_identity TO PUBLIC;
GRANT EXECUTE ON FUNCTION outbox_location TO PUBLIC;

ALTER TABLE outbox_audit
    DROP CONSTRAINT outbox_audit_action_known,
    ADD CONSTRAINT outbox_audit_action_known CHECK (
        action IN ('retry', 'replace', 'skip', 'hold', 'unhold', 'recover', 'source')) NOT VALID;

-- 3. Route leases: one row for each running dispatcher. They are in this table because every
-- dispatcher's role may already write to it. Older programs do not read rows of the new kind.
ALTER TABLE outbox_destination
    ADD COLUMN routes jsonb,
    ADD COLUMN routes_until timestamptz,
    DROP CONSTRAINT outbox_destination_kind_known,
    ADD CONSTRAINT outbox_destination_kind_known CHECK (
        kind IN ('aggregate_type', 'queue', 'dispatcher'));

COMMENT ON TABLE outbox_destination IS
    'What dispatchers report: queues, aggregate types without a route, and their route leases';
COMMENT ON COLUMN outbox_destination.routes IS
    'The destination of each aggregate type that a dispatcher sends; the key "" is the default';
COMMENT ON COLUMN outbox_destination.routes_until IS 'When the route lease expires';

-- 4. Ids. The key now includes the database name: a clone on the same server has the source of its
-- template, so it must not continue with the same ids.
CREATE FUNCTION outbox_server_key() RETURNS bigint LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
        + 'outbox'::regclass::oid::bigint + hashtext(current_database()::text COLLATE "C");
END
$$;

SELECT setval('outbox_server', outbox_server_key())
WHERE pg_sequence_last_value('outbox_server') =
    (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
    + 'outbox'::regclass::oid::bigint;

-- setval() is unconditional: it moves ids backward if producers have passed its target since the
-- sequence was read. So new INSERT statements wait for the jump, and the target is at least a
-- million ids ahead of the statements that are already running.
CREATE FUNCTION outbox_advance_ids(is_forced boolean) RETURNS bigint LANGUAGE plpgsql AS $$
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
$$;

REVOKE ALL ON FUNCTION outbox_advance_ids, outbox_server_key FROM PUBLIC;

CREATE OR REPLACE FUNCTION outbox_recover() RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    RETURN outbox_advance_ids(true);
END
$$;

CREATE OR REPLACE FUNCTION outbox_other_server() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    -- The trigger's condition runs as the producer. On PostgreSQL 18 it is always true for a role
    -- that may not read the sequence.
    IF pg_sequence_last_value('outbox_server') IS DISTINCT FROM outbox_server_key() THEN
        PERFORM outbox_advance_ids(false);
    END IF;
    RETURN NULL;
END
$$;

-- The condition repeats outbox_server_key(), so that an ordinary INSERT calls no PL/pgSQL.
CREATE OR REPLACE TRIGGER outbox_other_server BEFORE INSERT ON outbox
    FOR EACH STATEMENT WHEN (
        pg_sequence_last_value('outbox_server') IS DISTINCT FROM
        (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
        + 'outbox'::regclass::oid::bigint + hashtext(current_database()::text COLLATE "C"))
    EXECUTE FUNCTION outbox_other_server();

COMMENT ON SEQUENCE outbox_server IS
    'outbox_server_key() at the last jump of the ids. If it differs, the next INSERT makes them jump';

DO $$
DECLARE
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    name text;
BEGIN
    FOREACH name IN ARRAY ARRAY['outbox_location', 'outbox_server_key', 'outbox_advance_ids',
                                'outbox_recover', 'outbox_other_server'] LOOP
        EXECUTE format('ALTER FUNCTION %I SET search_path = %I, pg_temp', name, current_schema());
        -- They call each other, also if an administrator runs this migration.
        EXECUTE format('ALTER FUNCTION %I OWNER TO %s', name, owner);
    END LOOP;
    EXECUTE format('ALTER FUNCTION outbox_oldest_program OWNER TO %s', owner);
    EXECUTE format('ALTER TABLE outbox_identity OWNER TO %s', owner);
    EXECUTE format('ALTER SEQUENCE outbox_server OWNER TO %s', owner);
END
$$;

-- A new outbox starts from the clock: it may replace one whose ids consumers have seen. A start
-- value that is already higher stays.
DO $$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
BEGIN
    IF pg_sequence_last_value(ids) IS NULL THEN
        PERFORM nextval(ids);
        PERFORM outbox_recover();
    END IF;
END
$$;

-- 5. Validation errors, worded as in src/sendable.rs. The rules are those of migration 11.
CREATE OR REPLACE FUNCTION outbox_refusal(aggregate_type text, aggregate_id text, event_type text, payload jsonb, headers jsonb, ordered boolean)
RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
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
$$;
