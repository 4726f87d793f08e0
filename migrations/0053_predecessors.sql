-- Lets an inbox wait for the predecessor that a message names. It rewrites no table.

-- From schema 59 on, a database that has moved neither sends nor receives. This block asks beforehand, so that
-- an upgrade does not stop the delivery. Like the next one, it changes nothing, and works on every released schema.
DO $has_not_moved$
DECLARE
    is_used boolean;
    evidence text;
BEGIN
    IF to_regclass('outbox_identity') IS NULL THEN
        RETURN;
    ELSIF NOT EXISTS (SELECT FROM outbox_identity AS i WHERE i.location <> outbox_location()) THEN
        RETURN;
    END IF;

    is_used := EXISTS (SELECT FROM outbox AS o WHERE o.lease_version > 0)
        OR EXISTS (SELECT FROM outbox_destination AS d WHERE d.kind = 'dispatcher');
    FOREACH evidence IN ARRAY ARRAY['outbox_received', 'outbox_received_expired', 'outbox_purge_bound'] LOOP
        CONTINUE WHEN is_used OR to_regclass(evidence) IS NULL;
        EXECUTE format('SELECT EXISTS (SELECT FROM %I)', evidence) INTO is_used;
    END LOOP;

    IF is_used THEN
        RAISE EXCEPTION 'schema % was restored, upgraded or copied from another database, and would pause after this '
            'upgrade. If this is the original, run `outbox source --keep --reason TEXT`. If it is a copy, run '
            '`outbox source --renew --reason TEXT`. Then migrate again',
            (SELECT relnamespace::regnamespace FROM pg_class WHERE oid = 'outbox'::regclass)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$has_not_moved$;

-- The link to the predecessor takes an attribute and 512 bytes of each ordered message, and a handler's
-- message is now refused if it has no room for outbox-cause. This block stops the upgrade while a
-- producer would fail for that. It changes nothing, and works on every released schema, so
-- `outbox migrate` also runs it before the earlier migrations.
DO $producers_fit$
DECLARE
    fixed_after bigint := 0;
    lacking_cause bigint[] := '{}';
    event_types text;
BEGIN
    IF EXISTS (SELECT FROM pg_trigger AS t WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox') THEN
        RETURN;
    END IF;
    IF to_regclass('outbox_fixed_producers') IS NOT NULL THEN
        SELECT coalesce(max(f.id), 0) INTO fixed_after FROM outbox_fixed_producers AS f;
    END IF;
    IF to_regclass('outbox_cause') IS NOT NULL THEN
        lacking_cause := ARRAY(
            SELECT c.message_id
            FROM (SELECT * FROM outbox_cause ORDER BY message_id DESC LIMIT 100000) AS c
            WHERE NOT c.has_header);
    END IF;

    -- Producers may be waiting for this transaction, so it reads 100,000 rows and 100 payloads at most.
    WITH recent AS MATERIALIZED (
        SELECT o.id, o.event_type, o.headers, o.ordered,
               67 + octet_length(o.aggregate_type) + octet_length(o.event_type) AS fixed_bytes, o.size_bytes,
               o.id IN (SELECT unnest(lacking_cause)) AS lacks_cause
        FROM (SELECT * FROM outbox WHERE id > fixed_after ORDER BY id DESC LIMIT 100000) AS o
        WHERE o.created_at > now() - interval '7 days'
          -- Migration 35 reports any other headers, which only a dropped constraint allows.
          AND jsonb_typeof(o.headers) = 'object'
          AND NOT o.headers ? 'outbox-original-id'
    ), crowded AS (
        SELECT r.event_type
        FROM recent AS r
        CROSS JOIN LATERAL (
            SELECT count(*) AS own FROM jsonb_object_keys(r.headers) AS h (name)
            WHERE lower(h.name COLLATE "C") NOT IN ('outbox:body', 'traceparent', 'tracestate')) AS counted
        -- A message with more than seven came by a plain INSERT, which only a handler is refused.
        WHERE r.headers <> '{}'
          AND CASE WHEN r.lacks_cause THEN counted.own + 1 + r.ordered::integer > 7
                   ELSE r.ordered AND counted.own = 7 END
    ), large AS (
        SELECT r.event_type
        FROM (SELECT * FROM recent WHERE size_bytes + fixed_bytes > 1040000 ORDER BY id DESC LIMIT 100) AS r
        CROSS JOIN LATERAL (
            SELECT r.fixed_bytes
                   + octet_length(CASE WHEN o.headers ->> 'outbox:body' = 'text' THEN o.payload #>> '{}'
                                       ELSE o.payload::text END)
                   + (SELECT coalesce(sum(octet_length(h.key) + 6 + octet_length(coalesce(h.value, 'null'))), 0)
                      FROM jsonb_each_text(o.headers - 'outbox:body') AS h) AS bytes
            FROM outbox AS o WHERE o.id = r.id OFFSET 0) AS counted
        WHERE CASE WHEN r.lacks_cause THEN counted.bytes + 512 > 1048576
                   ELSE r.ordered AND counted.bytes BETWEEN 1048576 - 511 AND 1048576 END
    )
    SELECT string_agg(named.event_type, ', ' ORDER BY named.event_type) INTO event_types
    FROM (SELECT DISTINCT left(exceeding.event_type, 100) COLLATE "C" AS event_type
          FROM (TABLE crowded UNION ALL TABLE large) AS exceeding
          ORDER BY 1 LIMIT 50) AS named;

    IF event_types IS NOT NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'object_not_in_prerequisite_state', MESSAGE = format(
            'after this upgrade, the producers of these event types could no longer enqueue them: %s. An ordered '
            'message may have 6 headers beside traceparent and tracestate, or 5 in a handler, and needs 512 '
            'free bytes below 1 MiB. Deploy producers that keep to this. Then run this as the owner of the '
            'outbox, so that their earlier messages no longer count, and migrate again: '
            'DROP TABLE IF EXISTS %2$s.outbox_fixed_producers; '
            'CREATE TABLE %2$s.outbox_fixed_producers AS SELECT max(id) AS id FROM %2$s.outbox;',
            event_types, (SELECT relnamespace::regnamespace FROM pg_class WHERE oid = 'outbox'::regclass));
    END IF;
END
$producers_fit$;

DO $$
BEGIN
    IF to_regclass('outbox_fixed_producers') IS NOT NULL THEN
        DROP TABLE outbox_fixed_producers;
    END IF;
END
$$;

CREATE TABLE outbox_absent (
    aggregate_id text COLLATE "C" NOT NULL,
    source text COLLATE "C" NOT NULL,
    outbox_id bigint NOT NULL,
    state text COLLATE "C" NOT NULL
        CONSTRAINT outbox_absent_state_known CHECK (state IN ('awaited', 'discarded', 'excluded', 'abandoned')),
    event_type text,
    is_from_topic boolean NOT NULL DEFAULT false,
    noted_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (aggregate_id, source, outbox_id)
);
CREATE INDEX outbox_absent_awaited ON outbox_absent (aggregate_id, source, outbox_id) WHERE state = 'awaited';
CREATE INDEX outbox_absent_age ON outbox_absent (noted_at) WHERE state = 'discarded';
COMMENT ON TABLE outbox_absent IS
    'The producers'' messages that an inbox knows of, but does not have';
COMMENT ON COLUMN outbox_absent.state IS
    'awaited: a successor has named it. discarded: the inbox does not take its type. excluded: a repair has left it out. abandoned: an operator has ended the wait';

CREATE TABLE outbox_wait (
    aggregate_id text COLLATE "C" PRIMARY KEY,
    message_id bigint NOT NULL,
    since timestamptz NOT NULL DEFAULT now()
);
COMMENT ON TABLE outbox_wait IS
    'The aggregates of an inbox that wait for a predecessor, each with the gate that holds its later messages back';

CREATE TABLE outbox_reading (
    queue text COLLATE "C" NOT NULL,
    stream text COLLATE "C" NOT NULL,
    since timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (queue, stream)
);
COMMENT ON TABLE outbox_reading IS
    'Since when an inbox has read each queue. It awaits no message that was sent before that';
COMMENT ON COLUMN outbox_reading.stream IS
    'Empty for the whole queue. Behind a topic, which may filter: a source, an aggregate type and an event type';

INSERT INTO outbox_reading (queue, stream)
SELECT DISTINCT split_part(known.queue, '/', -1), ''
FROM outbox_destination AS d, unnest(d.source_queues || d.source_queue) AS known (queue)
WHERE known.queue IS NOT NULL;

ALTER TABLE outbox_identity ADD COLUMN waits_for_predecessors boolean NOT NULL DEFAULT true;

ALTER TYPE outbox_incoming ADD ATTRIBUTE link text;

-- It gets another result type below. Only other functions call it.
DROP FUNCTION outbox_reorder_plan;

COMMENT ON TABLE outbox_reordered IS
    'The ids that each message had before it was moved behind a late one. Like the audit log, it is never purged';

ALTER TABLE outbox_audit
    DROP CONSTRAINT outbox_audit_action_known,
    ADD CONSTRAINT outbox_audit_action_known CHECK (
        action IN ('retry', 'replace', 'skip', 'hold', 'unhold', 'recover', 'source', 'erase', 'resend',
                   'cancel', 'view', 'reapply', 'reschedule', 'repartition', 'acknowledge', 'add', 'remove',
                   'rename', 'unskip', 'heal', 'reorder', 'abandon')) NOT VALID;

DO $$
DECLARE
    name text;
    reader regrole;
BEGIN
    FOREACH name IN ARRAY ARRAY['outbox_absent', 'outbox_wait', 'outbox_reading'] LOOP
        EXECUTE format('ALTER TABLE %I OWNER TO %s', name,
                       (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox'::regclass));
    END LOOP;

    -- Roles can have any prefix. Those that see what an inbox discards may also see what it waits for.
    FOR reader IN
        SELECT DISTINCT acl.grantee::regrole
        FROM pg_class AS c, aclexplode(c.relacl) AS acl
        WHERE c.oid = 'outbox_discard'::regclass AND acl.privilege_type = 'SELECT'
          AND acl.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT SELECT ON outbox_absent, outbox_wait, outbox_reading TO %s', reader);
    END LOOP;
END
$$;

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_moved(key_id bigint, revision integer) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    move outbox_reordered;
BEGIN
    SELECT * INTO move FROM outbox_reordered AS r WHERE r.former_id = key_id;
    IF FOUND AND move.key_revision IS DISTINCT FROM revision THEN
        PERFORM outbox_apply_reject(key_id, format(
            'was moved behind a late message, and is now message %s, so this request is stale: roll back', move.message_id));
    END IF;
    RETURN move.message_id;
END
$$;

COMMENT ON FUNCTION outbox_apply_moved IS
    'Internal: the id of the message that has kept this key since it was moved, or NULL';

-- The header is SOURCE/ID;KEY;PLACE;HANDLING;OWN_ID.
--   SOURCE/ID  the cause, percent-encoded
--   KEY        the same for all messages of one type that any handling of this cause enqueues
--   PLACE      counts them within the handling, from 1
--   HANDLING   differs each time that the cause is handled
--   OWN_ID     the message's id, so that a header that was copied to another message means nothing
-- It is stored, so that every version of the dispatcher sends the same attributes.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_record_cause() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    cause CONSTANT jsonb := current_setting('outbox.cause');
    key CONSTANT text := left(encode(sha256(convert_to(
        jsonb_build_array(cause -> 'identity', NEW.aggregate_type, NEW.event_type)::text,
        getdatabaseencoding())), 'hex'), 32);
    place CONSTANT integer := coalesce((cause ->> key)::integer, 0) + 1;
    name text := (cause ->> 'source') || '/' || (cause ->> 'id');
    problem text;
BEGIN
    -- A test can store an inbox's next message in the transaction that applied the last one.
    IF name IS NULL OR NEW.headers ? 'outbox:source' THEN
        RETURN NEW;
    END IF;

    -- Without the header, a replay would be applied twice (P11). A plain INSERT has no other check.
    -- A gate of outbox_enqueue_or_gate is checked when it is replaced.
    problem := (outbox_excess(NEW.aggregate_type, NEW.event_type, NEW.payload, NEW.headers, NEW.ordered,
                              current_setting('outbox.cause'))).problem;
    IF problem IS NOT NULL AND NEW.status <> 'dead' THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'check_violation';
    END IF;

    -- The rollback of a savepoint also takes this count back.
    PERFORM set_config('outbox.cause', (cause || jsonb_build_object(key, place))::text, true);
    IF name COLLATE "C" !~ '^[A-Za-z0-9_.:-]+/[A-Za-z0-9_.:-]+$' THEN
        name := outbox_percent_encode(cause ->> 'source', '/;\') || '/'
                || outbox_percent_encode(cause ->> 'id', '/;\');
    END IF;
    NEW.headers := outbox_with_cause(
        NEW.headers, concat_ws(';', name, key, place, cause ->> 'handling', NEW.id));

    -- A test cleaner may have restarted the ids without emptying this table.
    INSERT INTO outbox_cause (message_id, has_header, source, producer_id)
    VALUES (NEW.id, coalesce(NEW.headers ? 'outbox-cause', false), cause ->> 'source', cause ->> 'id')
    ON CONFLICT (message_id) DO UPDATE
    SET has_header = excluded.has_header, source = excluded.source, producer_id = excluded.producer_id;
    RETURN NEW;
END
$$;

COMMENT ON FUNCTION outbox_record_cause IS
    'The function of the trigger outbox_record_cause';

-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_with_cause(headers jsonb, cause text) RETURNS jsonb
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF cause IS NULL OR jsonb_typeof(headers) IS DISTINCT FROM 'object' THEN
        RETURN headers;
    ELSIF headers <> '{}' THEN
        IF (SELECT count(*) >= 7 FROM jsonb_object_keys(headers - 'outbox-cause') AS h (name)
            WHERE NOT starts_with(h.name, 'outbox:')
              AND lower(h.name COLLATE "C") NOT IN ('traceparent', 'tracestate'))
        THEN
            RETURN headers;
        END IF;
    END IF;
    RETURN headers || jsonb_build_object('outbox-cause', cause);
END
$$;

COMMENT ON FUNCTION outbox_with_cause IS
    'Internal: sets the header outbox-cause, unless there are 7 others beside the trace';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_by_id(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    -- A redriven foreign message has its first MessageId as its deduplication id.
    own_ids CONSTANT text[] := ARRAY[
        message.producer_id, CASE WHEN message.outbox_id IS NULL THEN message.deduplication_id END];
    ids text[] := own_ids;
    known outbox_received;
    is_same_id boolean;
    is_same_digest boolean;
    is_same_group boolean;
    may_be_same_id boolean;
    is_same_time boolean;
    is_same_body boolean;
    conflicting bigint;
    alike bigint;
BEGIN
    IF message.outbox_id IS NULL THEN
        ids := ids || ARRAY[message.envelope_id, split_part(message.deduplication_id, '-', -1)];
    END IF;
    FOR known IN SELECT r.* FROM outbox_received AS r WHERE r.producer_id = ANY (ids) LOOP
        is_same_id := (known.source, known.producer_id) = (message.source, message.producer_id);
        is_same_group := known.aggregate_id = message.aggregate_id;
        may_be_same_id := known.producer_id = ANY (own_ids)
            AND (known.source = message.source OR no_source IN (known.source, message.source));
        is_same_digest := known.digest = message.digest;
        IF NOT is_same_digest AND may_be_same_id AND message.outbox_id IS NOT NULL THEN
            is_same_digest := outbox_had_link_digested(message, known);
        END IF;

        IF is_same_id AND is_same_group AND coalesce(is_same_digest, true) THEN
            RETURN ('drop', NULL, NULL)::outbox_verdict;
        -- Without the time of writing, equal contents could come from two outboxes.
        ELSIF may_be_same_id AND is_same_digest AND message.headers ? 'outbox:time'
            AND (is_same_group OR message.aggregate_id = 'no-group:' || message.outbox_id)
        THEN
            RETURN ('drop', NULL, NULL)::outbox_verdict;
        ELSIF is_same_id AND message.source <> no_source THEN
            conflicting := known.message_id;
        ELSIF is_same_digest THEN
            alike := known.message_id;
        ELSIF may_be_same_id AND is_same_group THEN
            conflicting := known.message_id;
        ELSIF message.outbox_id IS NULL THEN
            IF message.deduplication_id = known.source || '-' || known.outbox_id
                OR known.producer_id = message.envelope_id
            THEN
                alike := known.message_id;
            END IF;
        ELSIF known.outbox_id IS NOT NULL AND (may_be_same_id OR is_same_group) THEN
            -- One of the two may have lost or gained attributes, or was erased.
            SELECT t.written_at = message.written_at, t.body_hash = message.body_hash
            INTO is_same_time, is_same_body
            FROM outbox_received_traits AS t WHERE t.message_id = known.message_id;
            IF coalesce(is_same_time AND is_same_body, is_same_time, is_same_body) THEN
                alike := known.message_id;
            END IF;
        END IF;
    END LOOP;
    IF conflicting IS NOT NULL THEN
        RETURN ('gate', 'ConflictingId', format('message %s has the same producer''s id, but another '
            'group, source or content; compare the two', conflicting))::outbox_verdict;
    ELSIF alike IS NOT NULL THEN
        RETURN ('gate', 'PossibleDuplicate', format('message %s has the same id, and one of the two was '
            'probably redriven or copied; compare the two', alike))::outbox_verdict;
    END IF;
    RETURN ('store', NULL, NULL)::outbox_verdict;
END
$$;

COMMENT ON FUNCTION outbox_classify_by_id IS
    'Internal: compares a message with the records that have its id';

-- This function carries P11. The message must have its id in this inbox.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_replay(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    header CONSTANT text COLLATE "C" := message.headers ->> 'outbox-cause';
    own outbox_received_cause;
    original_sender text;
    original_digest bytea;
    as_linked outbox_incoming;
BEGIN
    IF message.outbox_id IS NULL OR length(header) > 8000
        OR split_part(header, ';', 5) <> message.producer_id
        OR header !~ '^[^/;]+/[^/;]+;[0-9a-f]{32};[0-9]{1,9};[0-9]{1,18};'
    THEN
        RETURN ('store', NULL, NULL)::outbox_verdict;
    END IF;
    own.key := split_part(header, ';', 2);
    own.place := split_part(header, ';', 3);
    own.handling := split_part(header, ';', 4);
    own.digest := outbox_replay_digest(message, own.key);

    -- The two can be of different aggregates, and so be stored concurrently. The unique index makes
    -- the second wait, and it then decides again.
    FOR round IN 1..2 LOOP
        -- The contents are compared first, since a handler can enqueue in another order. Each original
        -- accounts for one message of a handling, so equal messages are counted.
        SELECT coalesce(c.original_id, c.message_id), c.sender INTO own.original_id, original_sender
        FROM outbox_received_cause AS c
        WHERE c.digest = own.digest AND c.handling <> own.handling
          AND c.sender = message.source AND message.source <> no_source
          AND NOT EXISTS (SELECT FROM outbox_received_cause AS r
                          WHERE r.original_id = c.message_id AND r.handling = own.handling
                            AND r.is_dropped OFFSET 0)
        ORDER BY c.place <> own.place, c.place LIMIT 1;
        own.is_dropped := FOUND;
        IF NOT own.is_dropped THEN
            SELECT c.message_id, c.sender, c.digest INTO own.original_id, original_sender, original_digest
            FROM outbox_received_cause AS c
            WHERE c.key = own.key AND c.place = own.place AND c.original_id IS NULL
              AND c.handling <> own.handling
              AND (c.sender = message.source OR no_source IN (c.sender, message.source))
            ORDER BY c.sender <> message.source LIMIT 1;

            -- Up to schema 52, an inbox took the original's link for a header, and digested it.
            IF original_sender = message.source AND message.source <> no_source THEN
                as_linked := message;
                SELECT message.headers || jsonb_build_object('outbox-link', o.headers -> 'outbox-link')
                INTO as_linked.headers FROM outbox AS o WHERE o.id = own.original_id AND o.headers ? 'outbox-link';
                own.is_dropped := FOUND AND (original_digest = outbox_replay_digest(as_linked, own.key)) IS TRUE;
            END IF;
        END IF;
        IF own.is_dropped THEN
            -- If earlier versions differ, it may equal the one that an operator has rejected.
            own.is_dropped := NOT EXISTS (
                SELECT FROM outbox_received_cause AS r
                WHERE r.original_id = own.original_id AND NOT r.is_dropped AND r.handling <> own.handling);
        END IF;
        INSERT INTO outbox_received_cause (message_id, original_id, handling, key, place, is_dropped,
                                           sender, source, producer_id, digest)
        VALUES (message.id, own.original_id, own.handling, own.key, own.place, own.is_dropped,
                message.source, outbox_percent_decode(split_part(header, '/', 1)),
                outbox_percent_decode(split_part(split_part(header, ';', 1), '/', 2)),
                CASE WHEN NOT own.is_dropped THEN own.digest END)
        ON CONFLICT DO NOTHING;
        EXIT WHEN FOUND;
    END LOOP;
    IF own.is_dropped THEN
        RETURN ('drop', NULL, NULL)::outbox_verdict;
    ELSIF own.original_id IS NULL THEN
        RETURN ('store', NULL, NULL)::outbox_verdict;
    ELSIF no_source IN (original_sender, message.source) THEN
        RETURN ('gate', 'PossibleDuplicate', format('message %s has the same cause, and one of the two has '
            'lost its source; compare the two', own.original_id))::outbox_verdict;
    END IF;
    RETURN ('gate', 'ChangedReplay', format('its cause was handled again, and the versions differ or one '
        'was erased; `outbox show` compares it with the first, message %s',
        own.original_id))::outbox_verdict;
END
$$;

COMMENT ON FUNCTION outbox_classify_replay IS
    'Internal: records the cause of a message, and compares it with what other handlings enqueued';

-- Up to schema 52, an inbox took the attribute outbox-link for a header, so such a record's digest includes it.
-- The link can differ between two copies. The first one's is known for as long as its message is retained.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_had_link_digested(message outbox_incoming, known outbox_received) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    link CONSTANT text := coalesce(
        (SELECT o.headers ->> 'outbox-link' FROM outbox AS o WHERE o.id = known.message_id),
        substr(message.link, strpos(message.link, ' ') + 1));
    attributes jsonb;
BEGIN
    IF link IS NULL THEN
        RETURN false;
    END IF;

    attributes := message.headers
        - '{traceparent,tracestate,outbox:body,outbox:source,outbox:id,outbox:time,outbox:moved-to}'::text[]
        || jsonb_strip_nulls(jsonb_build_object(
            'outbox-link', link, 'aggregate-type', message.aggregate_type, 'event-type', message.event_type,
            'created-at', CASE WHEN split_part(link, ' ', 3) = '-' THEN message.headers -> 'outbox:time' END));
    RETURN known.digest = sha256(convert_to(attributes::text || (message.payload #>> '{}'), getdatabaseencoding()));
END
$$;

COMMENT ON FUNCTION outbox_had_link_digested IS
    'Internal: whether an older schema has recorded this very message, with its link in the digest';

-- The digest omits what differs in every replay: the id, also in an unordered message's aggregate
-- id, the time, the trace context, and the headers that a tracer or a replicator has added.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_replay_digest(message outbox_incoming, key uuid) RETURNS bytea
LANGUAGE plpgsql AS $$
DECLARE
    suffix CONSTANT text := '#' || message.producer_id;
BEGIN
    RETURN sha256(convert_to(jsonb_build_array(
        key, message.aggregate_type, message.event_type, message.payload,
        CASE WHEN right(message.aggregate_id, length(suffix)) = suffix
             THEN left(message.aggregate_id, 1 - length(suffix)) ELSE message.aggregate_id END,
        (SELECT jsonb_object_agg(h.name, h.value) FROM jsonb_each(message.headers) AS h (name, value)
         WHERE lower(h.name COLLATE "C") NOT IN ('outbox-cause', 'traceparent', 'tracestate')
           AND (message.kafka -> 'added' ? h.name) IS NOT TRUE
           AND NOT starts_with(h.name, 'outbox:')))::text, getdatabaseencoding()));
END
$$;

COMMENT ON FUNCTION outbox_replay_digest IS
    'Internal: what a message has in common with its replays';

-- This trigger function writes the history of failed attempts. It sees every gate that is resolved, by any
-- version of the program, so it also keeps the gate of a wait closed (P10).
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_record_failure() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off AS $$
DECLARE
    has_failed CONSTANT boolean :=
        OLD.status = 'processing' AND NEW.status IN ('pending', 'dead') AND NEW.last_error IS NOT NULL;
    is_retried CONSTANT boolean := has_failed AND NEW.status = 'pending';
    next_number bigint;
BEGIN
    IF OLD.status = 'dead' AND NEW.status <> 'dead' AND EXISTS (
        SELECT FROM outbox_wait AS w WHERE w.aggregate_id = OLD.aggregate_id AND w.message_id = OLD.id)
    THEN
        RAISE EXCEPTION 'message % waits for an earlier message of its aggregate: bring that back with `outbox '
            'reconcile --repair`, or give it up with `outbox stop-waiting`', OLD.id
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;

    -- The lock on the message serializes these writes.
    UPDATE outbox_failure AS f SET is_open = is_retried
    WHERE (f.message_id, f.number) = (NEW.id, 1) AND f.is_open <> is_retried;
    IF has_failed THEN
        next_number := 1 + coalesce(
            (SELECT f.number FROM outbox_failure AS f WHERE f.message_id = NEW.id
             ORDER BY f.number DESC LIMIT 1), 0);
        INSERT INTO outbox_failure (message_id, number, is_open, error_code, error)
        VALUES (NEW.id, next_number, is_retried AND next_number = 1, NEW.error_code,
                left(NEW.last_error, 500))
        ON CONFLICT DO NOTHING;
        IF next_number > 20 THEN
            DELETE FROM outbox_failure AS f WHERE (f.message_id, f.number) = (NEW.id, next_number - 19);
        END IF;
    END IF;
    RETURN NULL;
END
$$;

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

    IF error IS NULL THEN
        INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers,
                            available_at, ordered)
        VALUES (aggregate_type, key, event_type, parsed.payload, parsed.headers, due, is_ordered)
        RETURNING id INTO new_id;
        RETURN new_id;
    END IF;

    -- newest_at_death is 0: nothing can have overtaken a message that was never pending.
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at,
                        ordered, status, last_error, error_code, died_at, newest_at_death)
    VALUES (coalesce(nullif(left(aggregate_type, 1048576), ''), '(missing)'), key,
            coalesce(nullif(left(event_type, 1048576), ''), '(missing)'),
            parsed.payload, parsed.headers, due, is_ordered, 'dead', error, codes, now(), 0)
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

-- This function says whether a message has too many headers or bytes, and which options of
-- `outbox replace` correct that. It counts as src/validation does.
--
-- Of SQS's ten attributes, three are always the outbox's. The link to the predecessor takes another,
-- and so does outbox-cause in a handler. `handling` is the setting outbox.cause, if that header is
-- still to be added. Trace headers do not count, since the dispatcher drops them to make room.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_excess(
    aggregate_type text, event_type text, payload jsonb, headers jsonb, needs_link boolean,
    handling text, OUT problem text, OUT options text)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    cause_name CONSTANT text :=
        (nullif(handling, '')::jsonb ->> 'source') || (nullif(handling, '')::jsonb ->> 'id');
    is_text CONSTANT boolean := headers ->> 'outbox:body' = 'text';
    -- 67 bytes: the names and types of the outbox's three attributes, and an id of 16 digits.
    size bigint := 67::bigint + octet_length(event_type) + octet_length(aggregate_type)
        + octet_length(CASE WHEN is_text THEN payload #>> '{}' ELSE payload::text END);
    most integer := 7;
    own integer := 0;
BEGIN
    IF needs_link THEN
        most := most - 1;
        size := size + 512;
    END IF;
    IF cause_name IS NOT NULL THEN
        most := most - 1;
        -- An upper bound: percent-encoding can triple the name.
        size := size + 128 + 3 * octet_length(cause_name);
    END IF;

    IF headers <> '{}' AND jsonb_typeof(headers) = 'object' THEN
        SELECT count(*) FILTER (WHERE lower(h.name COLLATE "C") NOT IN ('traceparent', 'tracestate')),
               size + coalesce(sum(octet_length(h.name) + length('String')
                                   + octet_length(coalesce(h.value, 'null'))), 0)
        INTO own, size
        FROM jsonb_each_text(headers) AS h (name, value)
        WHERE h.name <> 'outbox:body' AND (h.name <> 'outbox-cause' OR cause_name IS NULL);
    END IF;

    IF own > most THEN
        problem := format('%s headers: SQS has room for %s, beside the outbox''s own attributes', own,
                          CASE WHEN cause_name IS NULL THEN '6, or 7 in an unordered message'
                               ELSE '5 in a handler, or 6 in an unordered message' END)
                   || '; move the others into the payload';
        options := '--remove-header or --headers-file';
    ELSIF size > 1048576 THEN
        problem := format('at least %s bytes with attributes: the SQS maximum is 1048576; '
                          'store the payload elsewhere and send a reference', size);
        options := '--payload-file';
    END IF;
END
$$;

-- This function says which name, value or character of a message SQS would refuse.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_invalid_part(
    aggregate_type text, aggregate_id text, event_type text, payload jsonb, headers jsonb,
    ordered boolean)
RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    -- SQS allows the characters of XML 1.0.
    no_character CONSTANT text := '[\u0001-\u0008\u000B\u000C\u000E-\u001F\uFFFE\uFFFF]';
    longest CONSTANT integer := CASE WHEN ordered THEN 128 ELSE 108 END;
    body text;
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
    IF headers <> '{}' THEN
        IF jsonb_typeof(headers) <> 'object' THEN
            RETURN 'headers must be a JSON object: write {"name": "value"}';
        END IF;
        FOR header IN
            SELECT h.name, coalesce(h.value #>> '{}', 'null') AS value
            FROM jsonb_each(headers) AS h (name, value)
            ORDER BY h.name COLLATE "C"
        LOOP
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
    RETURN NULL;
END
$$;

-- This function writes nothing, so its EXCEPTION block is never assigned a subtransaction id.
-- Its callers check the limits, with outbox_excess.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_parse(
    aggregate_type text, aggregate_id text, event_type text, raw_payload text, raw_headers text,
    without_headers text[], ordered boolean, is_text boolean,
    OUT payload jsonb, OUT headers jsonb, OUT problem text)
LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT AS $$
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
        problem := coalesce(problem, outbox_invalid_part(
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
        WHEN problem ~ '^payload' THEN '--payload-file'
        WHEN problem ~ '^headers' THEN '--headers-file'
        ELSE '--remove-header or --headers-file' END;
END
$$;

COMMENT ON FUNCTION outbox_parse IS
    'Internal: the payload and headers to store, or the problem with its remedy';

-- This function says why this transaction cannot enqueue a message.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_refusal(
    aggregate_type text, aggregate_id text, event_type text, payload jsonb, headers jsonb,
    ordered boolean)
RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce(
        outbox_invalid_part(aggregate_type, aggregate_id, event_type, payload, headers, ordered),
        (outbox_excess(aggregate_type, event_type, payload, headers, ordered,
                       current_setting('outbox.cause', true))).problem);
END
$$;

-- An aggregate has at most one wait. It is an ordinary gate, so that every dispatcher respects it, and whatever
-- arrives later is behind it. A message that is a gate already keeps its own reason.
--
-- Nothing happens if no untried message follows `missing_id`. The caller holds the aggregate's guard.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_begin_wait(aggregate text, sender text, missing_id bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    last_tried bigint;
    gate_id bigint;
BEGIN
    IF EXISTS (SELECT FROM outbox_wait AS w WHERE w.aggregate_id = aggregate) THEN
        RETURN;
    END IF;

    -- A claim can take the message until it is locked.
    LOOP
        last_tried := outbox_last_tried(aggregate, sender, missing_id);
        SELECT r.message_id INTO gate_id
        FROM (SELECT r.message_id FROM outbox_received AS r
              WHERE r.aggregate_id = aggregate AND r.source = sender AND r.outbox_id > last_tried
              ORDER BY r.message_id + 0 OFFSET 0) AS r
        WHERE outbox_is_untried(r.message_id)
        LIMIT 1;
        IF NOT FOUND THEN
            RETURN;
        END IF;

        PERFORM FROM outbox AS o WHERE o.id = gate_id FOR UPDATE;
        EXIT WHEN outbox_is_untried(gate_id);
    END LOOP;

    UPDATE outbox AS o
    SET status = 'dead', parked = false, died_at = now(), newest_at_death = 0, error_code = 'MissingPredecessor',
        last_error = 'MissingPredecessor: it waits for an earlier message of its aggregate'
    WHERE o.id = gate_id AND o.died_at IS NULL;
    INSERT INTO outbox_wait (aggregate_id, message_id) VALUES (aggregate, gate_id);
END
$$;

COMMENT ON FUNCTION outbox_begin_wait IS
    'Internal: makes a gate of the first untried message that comes after this one of its producer';

-- An excluded message can hide a lost one before it. So the caller first stores those that the inbox should get.
--
-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_exclude(sender text, aggregate_ids text[], outbox_ids bigint[]) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    excluded bigint;
BEGIN
    PERFORM outbox_lock_aggregates(aggregate_ids);

    UPDATE outbox_absent AS a SET state = 'excluded', noted_at = now()
    FROM unnest(aggregate_ids, outbox_ids) AS m (aggregate_id, outbox_id)
    WHERE (a.aggregate_id, a.source, a.outbox_id) = (m.aggregate_id, sender, m.outbox_id) AND a.state = 'awaited';
    GET DIAGNOSTICS excluded = ROW_COUNT;

    PERFORM outbox_place(m.aggregate_id) FROM (SELECT DISTINCT unnest(aggregate_ids)) AS m (aggregate_id);
    RETURN excluded;
END
$$;

COMMENT ON FUNCTION outbox_exclude IS
    'For a repair: ends the wait for those of these messages that are awaited, and returns their number';

-- An inbox applies no message whose predecessor it lacks (P10). This function runs after a batch is stored,
-- under the guards of its aggregates. It notes what they lack, and starts their waits.
--
-- A message's `link` is the name of its queue, followed by its attribute outbox-link. So its fields are:
--   1 the queue      2 SOURCE-ID      3 `queue` or `topic`      4 the time of its creation, or `-`
--   5 the predecessor's id      6 when that was first tried, in microseconds
--   7 its aggregate type        8 its event type
-- The first message of an aggregate ends with field 4.
--
-- What is lacking belongs to the aggregate, and not to the message that named it. So a message that is
-- discarded, or dropped as a replay, passes its wait on to its successor.
--
-- `messages` has the whole batch, with its duplicates and its discards, which have no payload. The result is
-- false if nothing was missing before or after it.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_follow_links(messages outbox_incoming[]) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    message outbox_incoming;
    doubtful integer[];
    place integer;
    lacking record;
BEGIN
    -- The usual message has its predecessor, nothing is awaited in its aggregate, and it is no first of its kind.
    doubtful := ARRAY(
        SELECT m.place
        FROM (SELECT (unnest(messages)).aggregate_id COLLATE "C", (unnest(messages)).source COLLATE "C",
                     (unnest(messages)).link, generate_subscripts(messages, 1) AS place) AS m
        WHERE EXISTS (SELECT FROM outbox_absent AS a
                      WHERE a.aggregate_id = m.aggregate_id AND a.state = 'awaited' OFFSET 0)
           OR m.link IS NOT NULL AND NOT EXISTS (
                  SELECT FROM outbox_reading AS r
                  WHERE r.queue = split_part(m.link, ' ', 1) COLLATE "C"
                    AND r.stream = CASE WHEN split_part(m.link, ' ', 3) = 'queue' THEN ''
                                        ELSE outbox_stream(m.source, messages[m.place].aggregate_type,
                                                           messages[m.place].event_type) END COLLATE "C"
                  OFFSET 0)
           OR split_part(m.link, ' ', 5) <> '' AND NOT EXISTS (
                  SELECT FROM outbox_received AS r
                  WHERE r.aggregate_id = m.aggregate_id AND r.source = m.source
                    AND r.outbox_id = nullif(split_part(m.link, ' ', 5), '')::bigint OFFSET 0));
    IF doubtful = '{}' THEN
        RETURN false;
    END IF;

    -- Sorted, because a concurrent store may insert the same rows. A discarded type is not being read.
    INSERT INTO outbox_reading (queue, stream)
    SELECT DISTINCT split_part(m.link, ' ', 1),
           CASE WHEN split_part(m.link, ' ', 3) = 'queue' THEN ''
                ELSE outbox_stream(m.source, m.aggregate_type, m.event_type) END
    FROM unnest(messages) AS m
    WHERE split_part(m.link, ' ', 3) = 'queue' OR m.link IS NOT NULL AND m.payload IS NOT NULL
    ORDER BY 1, 2
    ON CONFLICT DO NOTHING;

    FOREACH place IN ARRAY doubtful LOOP
        message := messages[place];
        DELETE FROM outbox_absent AS a
        WHERE (a.aggregate_id, a.source, a.outbox_id) = (message.aggregate_id, message.source, message.outbox_id)
          AND a.state = 'awaited';
        IF FOUND AND message.payload IS NULL THEN
            INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state)
            VALUES (message.aggregate_id, message.source, message.outbox_id, 'discarded');
        END IF;

        IF split_part(message.link, ' ', 5) <> '' AND outbox_lacks_predecessor(message) THEN
            INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state, event_type, is_from_topic)
            VALUES (message.aggregate_id, message.source, split_part(message.link, ' ', 5)::bigint, 'awaited',
                    outbox_percent_decode(nullif(split_part(message.link, ' ', 8), '')),
                    split_part(message.link, ' ', 3) = 'topic');
        END IF;
    END LOOP;

    FOR lacking IN
        SELECT arrived.aggregate_id, arrived.source, first.outbox_id
        FROM (SELECT DISTINCT messages[d.place].aggregate_id COLLATE "C", messages[d.place].source COLLATE "C"
              FROM unnest(doubtful) AS d (place)) AS arrived (aggregate_id, source)
        CROSS JOIN LATERAL (
            SELECT a.outbox_id FROM outbox_absent AS a
            WHERE a.aggregate_id = arrived.aggregate_id AND a.source = arrived.source AND a.state = 'awaited'
            ORDER BY a.outbox_id LIMIT 1) AS first
    LOOP
        PERFORM outbox_begin_wait(lacking.aggregate_id, lacking.source, lacking.outbox_id);
    END LOOP;
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_follow_links IS
    'Internal: notes the predecessors that the inbox lacks, and makes their successors wait';

-- A claim that is released unsent leaves no first try. A move clears it too, so a moved message counts as
-- tried if it was ever claimed.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_is_untried(message_id bigint) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    message record;
BEGIN
    SELECT o.status, o.lease_version, o.first_tried_at INTO message FROM outbox AS o WHERE o.id = message_id;
    IF (message.status IN ('pending', 'dead') AND message.first_tried_at IS NULL) IS NOT TRUE THEN
        RETURN false;
    END IF;

    RETURN NOT EXISTS (
        SELECT FROM outbox_applied AS a WHERE a.message_id = outbox_is_untried.message_id
        UNION ALL
        SELECT FROM outbox_reordered AS r WHERE r.message_id = outbox_is_untried.message_id AND message.lease_version > 0);
END
$$;

COMMENT ON FUNCTION outbox_is_untried IS
    'Internal: whether a message of an inbox is unfinished, and no handler has been called with it';

-- The test is for the predecessor's own record, and not for the highest id so far, since a redrive fills holes
-- in any order. Each further rule spares the aggregate a wait for a message that will never come.
-- outbox_follow_links lists the fields of the link.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_lacks_predecessor(message outbox_incoming) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    sources CONSTANT text[] := ARRAY[message.source, 'outbox:unknown'];
    link CONSTANT text[] := string_to_array(message.link, ' ');
    previous_id CONSTANT bigint := link[5];
    previous_tried_at CONSTANT timestamptz := to_timestamp(link[6]::bigint / 1000000.0);
    previous_type CONSTANT text := outbox_percent_decode(link[8]);
    unversioned CONSTANT text := regexp_replace(previous_type COLLATE "C", '([.]v[0-9]+)+$', '');
    own_stream text := '';
BEGIN
    -- The inbox has it, had it before its retention, discarded it, or knows that it is missing.
    PERFORM FROM outbox_received AS r
    WHERE r.aggregate_id = message.aggregate_id AND r.source = ANY (sources) AND r.outbox_id = previous_id
    UNION ALL
    SELECT FROM outbox_received_expired AS e
    WHERE e.aggregate_id = message.aggregate_id AND e.source = ANY (sources) AND e.outbox_id >= previous_id
    UNION ALL
    SELECT FROM outbox_absent AS a
    WHERE a.aggregate_id = message.aggregate_id AND a.source = ANY (sources) AND a.outbox_id = previous_id;
    IF FOUND OR EXISTS (SELECT FROM outbox_identity AS i WHERE NOT i.waits_for_predecessors) THEN
        RETURN false;
    END IF;

    -- A duplicate's turn has passed. Only what this transaction has recorded is new.
    PERFORM FROM outbox_received AS r
    WHERE (r.aggregate_id, r.source, r.outbox_id) = (message.aggregate_id, message.source, message.outbox_id)
      AND r.received_at = now()
    UNION ALL
    SELECT FROM outbox_absent AS a
    WHERE (a.aggregate_id, a.source, a.outbox_id) = (message.aggregate_id, message.source, message.outbox_id)
      AND a.state = 'discarded' AND a.noted_at = now();
    IF NOT FOUND THEN
        RETURN false;
    END IF;

    -- The record of a discard expires without a trace, after 30 days at the earliest.
    IF previous_tried_at < now() - interval '30 days'
        AND EXISTS (SELECT FROM outbox_discard AS d WHERE d.event_type IN (unversioned, '*'))
    THEN
        RETURN false;
    END IF;

    -- A subscription may filter out the types that the inbox does not take, or has never seen.
    IF link[3] = 'topic' THEN
        IF EXISTS (SELECT FROM outbox_subscription)
            AND NOT EXISTS (SELECT FROM outbox_subscription AS s WHERE s.event_type = unversioned)
        THEN
            RETURN false;
        END IF;
        own_stream := outbox_stream(message.source, outbox_percent_decode(link[7]), previous_type);
    END IF;

    -- What was sent before the inbox joined went to another consumer, or to none.
    RETURN EXISTS (SELECT FROM outbox_reading AS r
                   WHERE r.queue = link[1] AND r.stream = own_stream AND r.since <= previous_tried_at);
END
$$;

COMMENT ON FUNCTION outbox_lacks_predecessor IS
    'Internal: whether a new message names a predecessor that should have arrived, and has not';

-- It reads the records from the newest backward, and so costs as much as there are untried ones. The id of a
-- replay is not its place in the order.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_last_tried(aggregate text, sender text, above_id bigint) RETURNS bigint
LANGUAGE plpgsql AS $$
BEGIN
    RETURN greatest(
        above_id,
        (SELECT e.outbox_id FROM outbox_received_expired AS e WHERE (e.aggregate_id, e.source) = (aggregate, sender)),
        (SELECT r.outbox_id
         FROM (SELECT r.message_id, r.outbox_id FROM outbox_received AS r
               WHERE r.aggregate_id = aggregate AND r.source = sender AND r.outbox_id > above_id
               ORDER BY r.outbox_id DESC OFFSET 0) AS r
         WHERE NOT outbox_is_untried(r.message_id)
           AND (SELECT c.original_id FROM outbox_received_cause AS c WHERE c.message_id = r.message_id) IS NULL
         LIMIT 1));
END
$$;

COMMENT ON FUNCTION outbox_last_tried IS
    'Internal: the highest producer''s id among an aggregate''s tried and finished messages, and at least above_id';

-- With a receiver's locks, no message of these aggregates can arrive, or get an id between those that a move draws.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_lock_aggregates(aggregates text[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    arrival outbox_incoming;
    arrivals outbox_incoming[] := '{}';
    aggregate text;
BEGIN
    FOREACH aggregate IN ARRAY aggregates LOOP
        arrival.aggregate_id := aggregate;
        arrivals := array_append(arrivals, arrival);
    END LOOP;
    PERFORM outbox_store_lock(arrivals, false, false);
END
$$;

COMMENT ON FUNCTION outbox_lock_aggregates IS
    'Internal: takes the locks of a receiver that stores messages of these aggregates';

-- This function ends an aggregate's wait once it lacks nothing. It puts the late messages before their untried
-- successors, all at once, since placing each on its arrival would move those again and again.
--
-- A late message is admitted if none of its successors was tried. Any other stays a gate, but it too stands
-- before the untried ones, so they never pass it (P10).
--
-- The caller holds the aggregate's guard. A move takes about a millisecond, so a caller that has little time
-- sets `max_messages`, and leaves a longer aggregate to outbox_place_next.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_place(aggregate text, max_messages integer DEFAULT 200) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    unfinished bigint[];
    last_tried_row bigint;
    admitted bigint[];
    moved bigint[];
    moved_id bigint;
    new_id bigint;
    gate_id bigint;
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_wait AS w WHERE w.aggregate_id = aggregate)
        OR EXISTS (SELECT FROM outbox_absent AS a WHERE a.aggregate_id = aggregate AND a.state = 'awaited')
    THEN
        RETURN;
    END IF;

    -- A claim skips these rows, and later finds none under the id that it saw.
    unfinished := ARRAY(
        SELECT o.id FROM outbox AS o
        WHERE (o.aggregate_id, o.id) > (aggregate, 0) AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status IN ('pending', 'processing', 'dead')
        ORDER BY o.aggregate_id, o.id LIMIT max_messages + 1 FOR UPDATE);
    IF cardinality(unfinished) > max_messages THEN
        RETURN;
    END IF;
    SELECT coalesce(max(u.id), 0) INTO last_tried_row FROM unnest(unfinished) AS u (id) WHERE NOT outbox_is_untried(u.id);

    WITH plan AS MATERIALIZED (
        SELECT * FROM outbox_reorder_plan(aggregate, last_tried_row)
    ), tried AS MATERIALIZED (
        SELECT p.source, outbox_last_tried(aggregate, p.source, min(p.outbox_id)) AS outbox_id
        FROM plan AS p WHERE p.is_admitted GROUP BY p.source
    )
    SELECT coalesce(array_agg(p.id) FILTER (WHERE p.is_admitted AND p.outbox_id >= t.outbox_id), '{}'),
           coalesce(array_agg(p.id ORDER BY p.place) FILTER (WHERE p.must_move), '{}')
    INTO admitted, moved FROM plan AS p LEFT JOIN tried AS t ON t.source = p.source;
    IF NOT outbox_knows_order(aggregate, admitted) THEN
        admitted := '{}';
    END IF;

    DELETE FROM outbox_wait AS w WHERE w.aggregate_id = aggregate RETURNING w.message_id INTO STRICT gate_id;
    UPDATE outbox AS o
    SET status = 'pending', available_at = now(), died_at = NULL, last_error = NULL, error_code = NULL
    WHERE o.id = ANY (admitted || gate_id) AND (o.id = ANY (admitted) OR o.error_code = 'MissingPredecessor');

    FOREACH moved_id IN ARRAY moved LOOP
        new_id := outbox_reorder_move(moved_id);
    END LOOP;

    -- The new head may have been parked behind a message that now follows it.
    UPDATE outbox AS o SET parked = false, available_at = now()
    WHERE o.parked AND o.id = (
        SELECT h.id FROM outbox AS h
        WHERE (h.aggregate_id, h.id) > (aggregate, 0) AND (h.aggregate_id, h.id) <= (aggregate, 9223372036854775807)
          AND h.status IN ('pending', 'processing', 'dead')
        ORDER BY h.aggregate_id, h.id LIMIT 1);
END
$$;

COMMENT ON FUNCTION outbox_place IS
    'Internal: if an aggregate lacks nothing any more, puts its late messages in their places and ends its wait';

-- A wait is left without a missing message if its aggregate was too long to be placed at once, or if the inbox
-- has stopped waiting altogether. The call can take long, so it must run without a statement timeout.
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_place_next() RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
    aggregate text;
BEGIN
    SELECT w.aggregate_id INTO aggregate FROM outbox_wait AS w
    WHERE NOT EXISTS (SELECT FROM outbox_absent AS a WHERE a.aggregate_id = w.aggregate_id AND a.state = 'awaited')
    LIMIT 1;
    IF NOT FOUND OR NOT pg_try_advisory_xact_lock(hashtext('outbox place'), 'outbox'::regclass::oid::integer) THEN
        RETURN false;
    END IF;

    PERFORM outbox_lock_aggregates(ARRAY[aggregate]);
    PERFORM outbox_place(aggregate, max_messages => NULL);
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_place_next IS
    'For dispatchers: ends the wait of one aggregate that lacks nothing. False if there is none';

-- A message without a link loses its source in a dead-letter queue. If its successor has named it, that shows the
-- source, and so its place in the order.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_recall_sources(messages outbox_incoming[]) RETURNS outbox_incoming[]
LANGUAGE plpgsql AS $$
DECLARE
    message outbox_incoming;
BEGIN
    FOR place IN 1 .. cardinality(messages) LOOP
        message := messages[place];
        CONTINUE WHEN message.source <> 'outbox:unknown';

        SELECT a.source INTO message.source FROM outbox_absent AS a
        WHERE a.aggregate_id = message.aggregate_id AND a.outbox_id = message.outbox_id AND a.state = 'awaited'
        LIMIT 1;
        IF FOUND THEN
            message.headers := message.headers || jsonb_build_object('outbox:source', message.source);
            messages[place] := message;
        END IF;
    END LOOP;
    RETURN messages;
END
$$;

COMMENT ON FUNCTION outbox_recall_sources IS
    'Internal: returns the messages, and gives each awaited one that has lost its source that of its successor';

-- The inbox's dispatchers then end the open waits, through outbox_place_next.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_set_waiting(waits boolean) RETURNS void LANGUAGE plpgsql
SET search_path FROM CURRENT AS $$
BEGIN
    UPDATE outbox_identity AS i SET waits_for_predecessors = waits WHERE i.waits_for_predecessors <> waits;
    IF waits THEN
        RETURN;
    END IF;

    -- A receiver that has read the former setting finishes first.
    IF FOUND THEN
        PERFORM outbox_receive_lock(has_sourceless => true, has_foreign => false);
    END IF;
    DELETE FROM outbox_absent AS a WHERE a.state = 'awaited';
END
$$;

COMMENT ON FUNCTION outbox_set_waiting IS
    'For `outbox migrate`: whether this inbox waits for missing predecessors';

-- Without this call, the first arrival sets the time, and the loss of the very first message goes unnoticed.
--
-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_start_reading(queue_name text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    INSERT INTO outbox_reading (queue, stream) VALUES (left(queue_name, 256), '') ON CONFLICT DO NOTHING;
END
$$;

COMMENT ON FUNCTION outbox_start_reading IS
    'Call it before the first receive from a queue. The inbox awaits no predecessor that was sent earlier';

-- A message that arrives after this is an ordinary late one.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_stop_waiting(aggregate text, operator_name text, why text)
RETURNS TABLE (source text, outbox_id bigint)
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET lock_timeout = '5s' AS $$
BEGIN
    PERFORM outbox_lock_aggregates(ARRAY[aggregate]);

    RETURN QUERY
    WITH abandoned AS (
        UPDATE outbox_absent AS a SET state = 'abandoned', noted_at = now()
        WHERE a.aggregate_id = aggregate AND a.state = 'awaited'
        RETURNING a.source, a.outbox_id, a.event_type
    ), audited AS (
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        SELECT operator_name, 'abandon', 'aggregate', aggregate, aggregate, why,
               jsonb_build_object('awaited', jsonb_agg(a ORDER BY a.source, a.outbox_id)), '{}'
        FROM abandoned AS a HAVING count(*) > 0
    )
    SELECT a.source::text, a.outbox_id FROM abandoned AS a ORDER BY a.source, a.outbox_id;

    PERFORM outbox_place(aggregate);
END
$$;

COMMENT ON FUNCTION outbox_stop_waiting IS
    'For `outbox stop-waiting`: gives up the messages that an aggregate waits for, and returns them';

-- This trigger function deletes what belongs to a deleted message.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_delete_replaced() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM outbox_replaced WHERE true;
        DELETE FROM outbox_failure WHERE true;
        DELETE FROM outbox_cause WHERE true;
        DELETE FROM outbox_repeat WHERE true;
        DELETE FROM outbox_unhandled WHERE true;
        DELETE FROM outbox_reordered WHERE true;
        DELETE FROM outbox_wait WHERE true;
        DELETE FROM outbox_absent WHERE state = 'awaited';
        RETURN NULL;
    END IF;
    IF EXISTS (SELECT FROM outbox_wait) THEN
        DELETE FROM outbox_wait AS w USING deleted AS d WHERE (w.aggregate_id, w.message_id) = (d.aggregate_id, d.id);
    END IF;
    IF EXISTS (SELECT FROM outbox_replaced) THEN
        DELETE FROM outbox_replaced AS r WHERE r.message_id IN (SELECT d.id FROM deleted AS d);
    END IF;
    IF EXISTS (SELECT FROM outbox_failure) THEN
        DELETE FROM outbox_failure AS f WHERE f.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_repeat) THEN
        UPDATE outbox_repeat AS p SET body = NULL WHERE p.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_unhandled) THEN
        DELETE FROM outbox_unhandled AS u WHERE u.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    DELETE FROM outbox_cause AS c WHERE c.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    RETURN NULL;
END
$$;

-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_erase(ids bigint[], operator_name text, why text)
RETURNS SETOF bigint LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off AS $$
DECLARE
    given_id bigint;
    next_id bigint;
    audited_names text[];
    was record;
    audited_key text;
BEGIN
    FOREACH given_id IN ARRAY ids LOOP
        -- A move behind a late message gives a message a new id, and its older audit entries keep the former ones.
        next_id := coalesce((SELECT r.message_id FROM outbox_reordered AS r WHERE r.former_id = given_id), given_id);
        audited_names := next_id::text
            || ARRAY(SELECT r.former_id::text FROM outbox_reordered AS r WHERE r.message_id = next_id);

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
        DELETE FROM outbox_failure AS f WHERE f.message_id = next_id;
        WITH redacted AS (
            UPDATE outbox_audit AS a SET before = a.before - 'last_error'
            WHERE a.kind = 'message' AND a.name = ANY (audited_names) AND a.before ? 'last_error'
            RETURNING a.aggregate_id
        ), received AS (
            -- A digest would confirm a guess of the contents.
            UPDATE outbox_received AS r SET digest = NULL
            WHERE r.message_id = next_id AND r.digest IS NOT NULL
            RETURNING r.aggregate_id)
        SELECT max(r.aggregate_id) INTO audited_key
        FROM (TABLE redacted UNION ALL TABLE received) AS r;
        CONTINUE WHEN was.status IS NULL AND audited_key IS NULL;
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'erase', 'message', next_id::text,
                coalesce(was.aggregate_id, audited_key), why,
                jsonb_build_object('status', coalesce(was.status, 'purged'), 'attempts', was.attempts),
                jsonb_build_object('status', coalesce(was.status, 'purged')));
        RETURN NEXT given_id;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_erase IS
    'For `outbox erase`: removes the contents and error texts of done or purged messages';

-- A replacement keeps the cause, and a binary body stays binary.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_repaired(INOUT stored anyelement, changes jsonb, OUT problem text)
LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT AS $$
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
    needs_link boolean;
    excess record;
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
    -- A stored message that has no room for the link need not make room for it.
    needs_link := (outbox_excess(message.aggregate_type, message.event_type, message.payload,
                                 message.headers, true, NULL)).problem IS NULL;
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
    message.headers := parsed.headers || jsonb_strip_nulls(jsonb_build_object('outbox-cause', cause));
    stored := message;
    excess := outbox_excess(message.aggregate_type, message.event_type, message.payload,
                            message.headers, message.ordered AND needs_link, NULL);
    problem := coalesce(parsed.problem,
                        excess.problem || '; correct it with `outbox replace` and ' || excess.options);
END
$$;

COMMENT ON FUNCTION outbox_repaired IS
    'Internal: a message with changes applied, or its problem';

-- The source of another producer's Kafka record is its topic. A message's link is returned in the header
-- outbox:link, behind the name of its queue.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_parse(
    original text, OUT source text, OUT producer_id text, OUT outbox_id bigint,
    OUT deduplication_id text, OUT aggregate_id text, OUT aggregate_type text, OUT event_type text,
    OUT payload jsonb, OUT headers jsonb, OUT digest bytea, OUT is_escaped boolean)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    parsed record := outbox_receive_json(original);
    message CONSTANT jsonb := parsed.value;
    attributes jsonb := nullif(message -> 'messageAttributes', '{}');
    binaries text[];
    name text;
    written text;
    moved_to text;
    link text COLLATE "C";
BEGIN
    is_escaped := parsed.is_escaped;
    payload := message -> 'body';
    producer_id := message ->> 'messageId';
    IF (jsonb_typeof(payload) = 'string' AND length(producer_id) BETWEEN 1 AND 128) IS NOT TRUE THEN
        RAISE EXCEPTION 'a record has no messageId or no body: pass the Records of an SQS event '
            'unchanged' USING ERRCODE = 'invalid_parameter_value';
    END IF;
    source := coalesce('kafka:' || left(message ->> 'kafkaTopic', 256),
                       concat('sqs:', left(split_part(message ->> 'eventSourceARN', ':', -1), 256)));
    deduplication_id := message #>> '{attributes,MessageDeduplicationId}';
    headers := '{}';

    -- SNS puts all attributes inside its envelope, so a message that has some is not one.
    IF jsonb_typeof(attributes) IS DISTINCT FROM 'object' AND payload #>> '{}' LIKE '%"TopicArn"%'
    THEN
        parsed := outbox_receive_json(payload #>> '{}');
        -- SNS writes only strings. As text, a number such as 1e99999 would be too large to store.
        IF parsed.value @> '{"Type": "Notification"}' AND parsed.value ?& '{Timestamp,UnsubscribeURL}'
            AND parsed.value @? 'strict $ ? (@.TopicArn.type() == "string"
                && @.MessageId.type() == "string" && @.Message.type() == "string")'
            AND coalesce(jsonb_typeof(parsed.value -> 'Subject'), 'null') IN ('string', 'null')
            AND (parsed.value @? 'strict $.MessageAttributes.* ? (@.type() != "object"
                || @.*.type() != "string")') IS NOT TRUE
            AND parsed.value ->> 'TopicArn' LIKE 'arn:%:sns:%'
            AND length(parsed.value ->> 'MessageId') BETWEEN 1 AND 128
        THEN
            is_escaped := is_escaped OR parsed.is_escaped;
            source := 'sns:' || left(split_part(parsed.value ->> 'TopicArn', ':', -1), 256);
            producer_id := parsed.value ->> 'MessageId';
            payload := parsed.value -> 'Message';
            attributes := nullif(parsed.value -> 'MessageAttributes', '{}');
            headers := jsonb_strip_nulls(jsonb_build_object('Subject', parsed.value ->> 'Subject'));
        END IF;
    END IF;
    IF jsonb_typeof(attributes) = 'object' THEN
        SELECT headers || jsonb_object_agg(
                   CASE WHEN starts_with(a.key, 'outbox:') THEN 'x-' || a.key ELSE a.key END,
                   coalesce(a.value ->> 'stringValue', a.value ->> 'binaryValue',
                            a.value ->> 'Value', a.value #>> '{}', '')),
               array_agg(a.key) FILTER (
                   WHERE coalesce(a.value ->> 'dataType', a.value ->> 'Type') = 'Binary'
                     AND NOT starts_with(a.key, 'outbox:'))
        INTO headers, binaries
        FROM jsonb_each(attributes) AS a;
    END IF;

    IF headers ->> 'outbox-id' ~ '^[1-9][0-9]*$' AND length(headers ->> 'outbox-id') <= 18 THEN
        producer_id := headers ->> 'outbox-id';
        outbox_id := producer_id;
        headers := headers - 'outbox-id';
        -- A dead-letter queue replaces the deduplication id.
        source := CASE
            WHEN deduplication_id LIKE '_%-' || producer_id AND length(deduplication_id) <= 128
            THEN left(deduplication_id, -length(producer_id) - 1) ELSE 'outbox:unknown' END;
        -- Only a resend adds this attribute, so it is not part of the digest.
        moved_to := headers ->> 'outbox-moved-to';
        headers := headers - 'outbox-moved-to';
        -- A link differs between two sends, so it is not part of the digest either. One that names another
        -- message was copied from that, and is an ordinary header.
        link := headers ->> 'outbox-link';
        IF link ~ '^[!-~]+-[0-9]+ (?:queue|topic) [!-~]+(?: [1-9][0-9]* [0-9]+(?: [!-~]+)*)?$' AND length(link) <= 1024
            AND split_part(split_part(link, ' ', 1), '-', -1) = producer_id
            AND length(split_part(link, ' ', 4)) <= 18 AND length(split_part(link, ' ', 5)) <= 17
            -- Padded, they compare as numbers do.
            AND lpad(split_part(link, ' ', 4), 18) < lpad(producer_id, 18)
        THEN
            headers := headers - 'outbox-link';
            source := left(split_part(link, ' ', 1), -length(producer_id) - 1);
            IF strpos(source, '%') > 0 THEN
                source := outbox_percent_decode(source);
            END IF;
            IF split_part(link, ' ', 3) <> '-' THEN
                headers := jsonb_build_object('created-at', split_part(link, ' ', 3)) || headers;
            END IF;
        ELSE
            link := NULL;
        END IF;
        -- With --sns-safe-attributes, an outbox sends some text as Binary.
        FOREACH name IN ARRAY coalesce(binaries, '{}') LOOP
            BEGIN
                headers := headers || jsonb_strip_nulls(jsonb_build_object(
                    name, convert_from(decode(headers ->> name, 'base64'), 'UTF8')));
            EXCEPTION WHEN data_exception THEN
                is_escaped := true;
            END;
        END LOOP;
    END IF;
    -- The trace context can differ between two sends of one message.
    digest := sha256(convert_to((headers - '{traceparent,tracestate}'::text[])::text
                                || (payload #>> '{}'), getdatabaseencoding()));

    IF outbox_id IS NOT NULL AND translate(headers ->> 'created-at', '123456789', '000000000')
                                 = '0000-00-00T00:00:00.000000Z' THEN
        BEGIN
            written := to_char((headers ->> 'created-at')::timestamptz AT TIME ZONE 'UTC',
                               'YYYY-MM-DD"T"HH24:MI:SS.US"Z"');
            headers := headers - 'created-at';
        EXCEPTION WHEN data_exception THEN
            NULL;  -- It stays an ordinary header.
        END;
    ELSIF outbox_id IS NULL AND message #>> '{attributes,SentTimestamp}' ~ '^[0-9]{13}$' THEN
        written := to_char(
            to_timestamp((message #>> '{attributes,SentTimestamp}')::bigint / 1000.0)
                AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"');
    END IF;
    aggregate_type := coalesce(nullif(headers ->> 'aggregate-type', ''), 'unknown');
    event_type := coalesce(nullif(headers ->> 'event-type', ''), 'unknown');
    aggregate_id := coalesce(nullif(message #>> '{attributes,MessageGroupId}', ''),
                             'no-group:' || producer_id);
    -- Without its group, a message has no predecessor here.
    IF link IS NOT NULL AND aggregate_id <> 'no-group:' || producer_id THEN
        link := translate(left(split_part(coalesce(message ->> 'eventSourceARN', ''), ':', -1), 256), ' ', '_')
                || ' ' || link;
    ELSE
        link := NULL;
    END IF;
    IF length(aggregate_id) > 256 THEN
        aggregate_id := left(aggregate_id, 128) || '...' || md5(aggregate_id);
    END IF;
    headers := (headers - '{aggregate-type,event-type}'::text[]) || jsonb_strip_nulls(
        jsonb_build_object('outbox:body', 'text', 'outbox:source', source,
                           'outbox:id', producer_id, 'outbox:time', written,
                           'outbox:moved-to', left(moved_to, 128), 'outbox:link', link));
END
$$;

COMMENT ON FUNCTION outbox_receive_parse IS
    'Reads one record of an SQS event';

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
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, status, done_at)
    VALUES (aggregate_type, aggregate_id, event_type, to_jsonb(data),
            rest || jsonb_build_object('outbox:body', 'text', 'outbox:source', 'test',
                                       'outbox:id', producer_id, 'outbox:time', written),
            'done', now())
    RETURNING id INTO row_id;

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

-- In these two cases, a message can be late because of another source, whose ids are unrelated.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_knows_order(aggregate text, late bigint[]) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN 'outbox:unknown' <> ALL (outbox_receive_sources(aggregate))
        AND NOT EXISTS (SELECT FROM outbox AS o WHERE o.id = ANY (late) AND o.headers ? 'outbox:moved-to');
END
$$;

COMMENT ON FUNCTION outbox_knows_order IS
    'Internal: false if the aggregate has a message without a source, or has moved since a late one was sent';

-- This function puts an aggregate's late messages before their successors, and admits them (P10). It is for an
-- operator, who may also move successors that were tried. Without those, outbox_place does it by itself.
--
-- Only ids decide the order, so the successors get new ones. They never get lower ones, which keeps every
-- `done_below` true. A free id before the successors would spare the move, but there may be none, and one
-- that looks free may have been another message's idempotency key.
--
-- The result names messages by the ids that they had. With an obstacle, or in a dry run, nothing is changed.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_reorder(
    aggregate text, operator_name text, why text, is_dry_run boolean,
    OUT obstacle text, OUT obstacle_id bigint,
    OUT admitted bigint[], OUT moved bigint[], OUT tried bigint[], OUT new_ids bigint[])
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
    late bigint[];
    was record;
    new_id bigint;
    new_status text;
BEGIN
    IF NOT is_dry_run THEN
        PERFORM outbox_lock_aggregates(ARRAY[aggregate]);
        -- A claim skips these rows, and later finds none under the id that it saw.
        PERFORM FROM outbox AS o
        WHERE (o.aggregate_id, o.id) > (aggregate, 0) AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status IN ('pending', 'processing', 'dead')
        ORDER BY o.aggregate_id, o.id FOR UPDATE;
    END IF;

    SELECT coalesce(array_agg(p.id ORDER BY p.place) FILTER (WHERE p.is_late), '{}'),
           coalesce(array_agg(p.id ORDER BY p.place) FILTER (WHERE p.is_admitted), '{}'),
           coalesce(array_agg(p.id ORDER BY p.place) FILTER (WHERE p.must_move), '{}'),
           coalesce(array_agg(p.id ORDER BY p.place) FILTER (WHERE p.must_move AND p.was_tried), '{}')
    INTO late, admitted, moved, tried FROM outbox_reorder_plan(aggregate) AS p;
    new_ids := '{}';
    -- A late gate of a second kind may be neither admitted nor moved, but its retry needs to know of an obstacle.
    IF late = '{}' THEN
        RETURN;
    END IF;

    -- A request can outlive its timeout. If no handler has this lock, the records that are read next are final.
    IF NOT is_dry_run AND NOT pg_try_advisory_xact_lock(outbox_apply_lock(aggregate)) THEN
        obstacle := 'open_transaction';
    ELSIF EXISTS (SELECT FROM outbox_wait AS w WHERE w.aggregate_id = aggregate)
        OR EXISTS (SELECT FROM outbox_absent AS a WHERE a.aggregate_id = aggregate AND a.state = 'awaited')
    THEN
        obstacle := 'waiting';
    ELSE
        SELECT o.obstacle, o.obstacle_id INTO obstacle, obstacle_id
        FROM outbox_reorder_obstacle(aggregate, late, moved) AS o;
    END IF;
    IF obstacle IS NOT NULL OR is_dry_run THEN
        RETURN;
    END IF;

    -- A handler with an older REPEATABLE READ snapshot would still find a message under its former id, and
    -- apply it a second time. After this write, its outbox_apply is a serialization failure.
    INSERT INTO outbox_applied_last AS l (aggregate_id, message_id) VALUES (aggregate, 0)
    ON CONFLICT (aggregate_id) DO UPDATE SET message_id = l.message_id;

    FOR was IN
        SELECT p.is_admitted, p.must_move, m.*
        FROM outbox_reorder_plan(aggregate) AS p CROSS JOIN LATERAL (
            SELECT o.id, o.status, o.attempts, o.last_error, o.died_at, o.lease_version
            FROM outbox AS o WHERE o.id = p.id LIMIT 1) AS m
        WHERE p.is_admitted OR p.must_move
        ORDER BY p.place
    LOOP
        new_id := was.id;
        IF was.must_move THEN
            new_id := outbox_reorder_move(was.id);
            new_ids := new_ids || new_id;
        END IF;

        -- A successor may have died for lack of the late message. Every other gate needs its own decision.
        new_status := CASE
            WHEN was.is_admitted THEN 'pending'
            WHEN was.lease_version > 0 AND was.died_at IS NOT NULL AND was.last_error NOT LIKE 'Crashed:%'
            THEN 'pending'
            ELSE was.status END;
        IF new_status = 'pending' THEN
            UPDATE outbox AS o
            SET status = 'pending', attempts = 0, available_at = now(), parked = false, died_at = NULL,
                last_error = CASE WHEN NOT was.is_admitted THEN o.last_error END,
                error_code = CASE WHEN NOT was.is_admitted THEN o.error_code END
            WHERE o.id = new_id
            RETURNING o.id INTO STRICT new_id;
        END IF;

        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'reorder', 'message', new_id::text, aggregate, why,
                jsonb_build_object('id', was.id, 'status', was.status, 'attempts', was.attempts,
                                   'last_error', was.last_error, 'died_at', was.died_at),
                jsonb_build_object('id', new_id, 'status', new_status));
    END LOOP;

    -- A late message that was retried has been parked behind its successor, and may now be the head.
    UPDATE outbox AS o SET parked = false, available_at = now() WHERE o.id = ANY (late) AND o.parked;
END
$$;

COMMENT ON FUNCTION outbox_reorder IS
    'For `outbox retry`: puts an aggregate''s late messages before their successors, and admits them';

-- The order can be restored only if it is known, and if the records show that no successor has taken effect.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_reorder_obstacle(
    aggregate text, late bigint[], moved bigint[], OUT obstacle text, OUT obstacle_id bigint)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    last_handled bigint;
    first_late record;
BEGIN
    IF NOT outbox_knows_order(aggregate, late) THEN
        obstacle := 'unknown_order';
        RETURN;
    END IF;

    -- Unless records are required, the handler must have written one, also for what it last did here.
    IF NOT outbox_requires_apply() THEN
        SELECT o.id INTO last_handled FROM outbox AS o
        WHERE (o.aggregate_id, o.id) > (aggregate, 0) AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status LIKE 'done' AND o.skip_reason IS NULL
        ORDER BY o.aggregate_id DESC, o.id DESC LIMIT 1;
        IF (SELECT max(a.message_id) FROM outbox_applied AS a) IS NULL
            OR last_handled IS NOT NULL
               AND NOT EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = last_handled)
        THEN
            obstacle := 'no_records';
            RETURN;
        END IF;
    END IF;

    -- Of the finished successors, only a skipped one without a record has had no effect.
    FOR first_late IN
        SELECT r.source, min(r.outbox_id) AS outbox_id FROM outbox_received AS r
        WHERE r.message_id = ANY (late) GROUP BY r.source
    LOOP
        SELECT r.message_id INTO obstacle_id FROM outbox_received AS r
        WHERE r.aggregate_id = aggregate AND r.source = first_late.source AND r.outbox_id > first_late.outbox_id
          AND (SELECT c.is_dropped FROM outbox_received_cause AS c WHERE c.message_id = r.message_id) IS NOT TRUE
          AND ((SELECT o.status <> 'done' OR o.skip_reason IS NOT NULL
                FROM outbox AS o WHERE o.id = r.message_id) IS NOT TRUE
               OR (SELECT true FROM outbox_applied AS a WHERE a.message_id = r.message_id)
               -- These skips settle a message that its handler has had, and that may have been applied as a copy.
               OR (SELECT true FROM outbox_audit AS a
                   WHERE a.kind = 'message' AND a.name = r.message_id::text
                     AND (a.action = 'reapply' OR a.action = 'skip' AND a.before ->> 'status' = 'done') LIMIT 1))
        ORDER BY r.outbox_id LIMIT 1;
        IF FOUND OR EXISTS (SELECT FROM outbox_received_expired AS e
                            WHERE e.aggregate_id = aggregate AND e.source = first_late.source
                              AND e.outbox_id > first_late.outbox_id)
        THEN
            obstacle := 'applied';
            RETURN;
        END IF;
    END LOOP;

    SELECT m.obstacle, m.id INTO obstacle, obstacle_id
    FROM (SELECT o.id, CASE
                     WHEN (SELECT true FROM outbox_applied AS a WHERE a.message_id = o.id) THEN 'applied'
                     -- `--apply-again` has deleted its record.
                     WHEN (SELECT true FROM outbox_audit AS a
                           WHERE a.kind = 'message' AND a.name = o.id::text AND a.action = 'reapply' LIMIT 1)
                     THEN 'applied'
                     WHEN (SELECT true FROM outbox_response AS s WHERE (s.message_id, s.kind) = (o.id, 'success') LIMIT 1)
                          OR o.last_error LIKE 'TransactionEnded:%'
                     THEN 'unrecorded'
                     WHEN o.status = 'processing' THEN 'in_flight' END AS obstacle
          FROM outbox AS o WHERE o.id = ANY (moved)) AS m
    WHERE m.obstacle IS NOT NULL
    ORDER BY m.id LIMIT 1;
END
$$;

COMMENT ON FUNCTION outbox_reorder_obstacle IS
    'Internal: why an aggregate''s order cannot be restored, or NULL, and the message that is the reason';

-- Execute: operator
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
        -- Checked as unordered: a copy without room for the link is sent without it.
        WHEN outbox_refusal(m.aggregate_type, 'any', m.event_type, m.payload,
                            m.headers - 'outbox-cause'
                                || jsonb_build_object('outbox-original-id', m.id::text),
                            false) IS NOT NULL THEN 'unsendable' END;
END
$$;

COMMENT ON FUNCTION outbox_resend_obstacle IS
    'Internal: why a message cannot be resent, or NULL';

-- Execute: housekeeper
CREATE OR REPLACE FUNCTION outbox_purge_records(retention interval, batch_size bigint)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    cutoff CONSTANT timestamptz := now() - greatest(retention, interval '30 days');
    received bigint;
    applied bigint;
    discarded bigint;
BEGIN
    WITH purged AS (
        DELETE FROM outbox_received
        WHERE message_id = ANY (ARRAY(
            SELECT r.message_id FROM outbox_received AS r
            WHERE r.received_at < cutoff
              AND (SELECT o.id FROM outbox AS o WHERE o.id = r.message_id) IS NULL
            ORDER BY r.received_at LIMIT batch_size FOR UPDATE SKIP LOCKED))
        RETURNING message_id, received_at, aggregate_id, source, outbox_id
    ), horizon AS (
        -- A producer's clock that is far ahead must not gate its later messages.
        INSERT INTO outbox_received_horizon AS h (source, written_at)
        SELECT p.source, max(least(
            (SELECT t.written_at FROM outbox_received_traits AS t WHERE t.message_id = p.message_id),
            p.received_at + interval '1 day'))
        FROM purged AS p WHERE p.outbox_id IS NULL AND starts_with(p.source, 'kafka:')
        GROUP BY 1 ORDER BY 1
        ON CONFLICT (source) DO UPDATE SET written_at = greatest(h.written_at, excluded.written_at)
    ), expired AS (
        INSERT INTO outbox_received_expired AS e (aggregate_id, source, outbox_id)
        SELECT p.aggregate_id, p.source, max(p.outbox_id) FROM purged AS p
        WHERE p.outbox_id IS NOT NULL GROUP BY 1, 2 ORDER BY 1, 2
        ON CONFLICT (aggregate_id, source)
        DO UPDATE SET outbox_id = greatest(e.outbox_id, excluded.outbox_id)
    )
    SELECT count(*) INTO received FROM purged;

    WITH purged AS (
        DELETE FROM outbox_applied
        WHERE message_id = ANY (ARRAY(
            SELECT a.message_id FROM outbox_applied AS a
            WHERE a.applied_at < cutoff
              AND (SELECT o.id FROM outbox AS o WHERE o.id = a.message_id) IS NULL
            ORDER BY a.applied_at LIMIT batch_size FOR UPDATE SKIP LOCKED))
        RETURNING aggregate_id, message_id
    ), idle AS (
        DELETE FROM outbox_applied_last
        WHERE aggregate_id = ANY (ARRAY(
            SELECT own.aggregate_id FROM purged AS p CROSS JOIN LATERAL (
                SELECT l.aggregate_id FROM outbox_applied_last AS l
                WHERE l.aggregate_id = p.aggregate_id AND l.message_id = p.message_id
                FOR UPDATE SKIP LOCKED) AS own))
    )
    SELECT count(*) INTO applied FROM purged;

    DELETE FROM outbox_absent
    WHERE ctid = ANY (ARRAY(
        SELECT a.ctid FROM outbox_absent AS a WHERE a.state = 'discarded' AND a.noted_at < cutoff
        ORDER BY a.noted_at LIMIT batch_size FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS discarded = ROW_COUNT;
    RETURN greatest(received, applied, discarded) < batch_size;
END
$$;

COMMENT ON FUNCTION outbox_purge_records IS
    'For `outbox purge`: deletes a batch of old records of purged messages. True if none are left';

-- Each array has one element per message, in arrival order. Those with a default describe what a
-- broker has done to a message, so a direct route omits them. An external event has passed no broker
-- and is no copy of an outbox's message, so only its source and id identify it.
--
-- The steps have no settings of their own, and run with this function's.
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
    has_sourceless CONSTANT boolean := 'outbox:unknown' = ANY (sources);
    has_foreign CONSTANT boolean := array_position(outbox_ids, NULL) IS NOT NULL;
    is_inbox boolean;
    subscribed text[];
    unversioned text;
    discarded text[];
    discard outbox_incoming;
    -- Those that came through a queue. A successor can name them.
    discards outbox_incoming[] := '{}';
    body record;
    message outbox_incoming;
    messages outbox_incoming[] := '{}';
    ordinary integer[];
    admitted outbox_incoming[] := '{}';
BEGIN
    SELECT EXISTS (SELECT FROM pg_trigger AS t
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox'),
           ARRAY(SELECT s.event_type FROM outbox_subscription AS s)
    INTO is_inbox, subscribed;
    IF NOT is_inbox THEN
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

    FOR place IN 1 .. coalesce(cardinality(sources), 0) LOOP
        IF subscribed <> '{}' THEN
            unversioned := regexp_replace(event_types[place] COLLATE "C", '([.]v[0-9]+)+$', '');
            -- A message without a type may have lost it on its way. Nothing could resend an external one.
            IF NOT are_external AND unversioned <> ALL (subscribed || 'unknown'::text) THEN
                discarded := array_append(discarded, unversioned);
                IF deduplication_ids IS NOT NULL AND from_kafka[place] IS NULL AND outbox_ids[place] IS NOT NULL THEN
                    discard.source := sources[place];
                    discard.outbox_id := outbox_ids[place];
                    discard.aggregate_id := aggregate_ids[place];
                    discard.link := message_headers[place] ->> 'outbox:link';
                    discards := array_append(discards, discard);
                END IF;
                CONTINUE;
            END IF;
        END IF;
        message.source := sources[place];
        message.producer_id := producer_ids[place];
        message.outbox_id := outbox_ids[place];
        message.aggregate_type := aggregate_types[place];
        message.aggregate_id := aggregate_ids[place];
        message.event_type := event_types[place];
        message.payload := to_jsonb(bodies[place]);
        message.link := message_headers[place] ->> 'outbox:link';
        message.headers := message_headers[place] - 'outbox:link' || jsonb_build_object(
            'outbox:body', 'text', 'outbox:source', message.source, 'outbox:id', message.producer_id);
        message.written_at := message.headers ->> 'outbox:time';
        message.deduplication_id := deduplication_ids[place];
        message.is_escaped := are_escaped[place];
        message.original := originals[place];
        message.kafka := from_kafka[place];
        -- The default is the digest that outbox_receive_parse gives the same message from a queue.
        message.digest := coalesce(digests[place], sha256(convert_to((
            message_headers[place] - '{traceparent,tracestate,outbox:time,outbox:moved-to}'::text[]
            || jsonb_strip_nulls(jsonb_build_object(
                'aggregate-type', message.aggregate_type, 'event-type', message.event_type,
                'created-at', message.headers -> 'outbox:time')))::text
            || bodies[place], getdatabaseencoding())));
        IF are_external IS NOT TRUE THEN
            body := outbox_receive_body(message.payload);
            message.body_hash := body.hash;
            message.envelope_id := body.envelope_id;
        END IF;
        messages := array_append(messages, message);
    END LOOP;

    IF discarded IS NOT NULL THEN
        PERFORM outbox_store_discards(discarded);
    END IF;

    IF cardinality(messages) + cardinality(discards) = 0 THEN
        SELECT 0, 0, 0 INTO stored, duplicates, gated;
        RETURN;
    END IF;

    -- All locks come first, so that the next statement sees what their holders have committed.
    PERFORM outbox_store_lock(messages || discards, has_sourceless, has_foreign AND NOT are_external);
    IF are_external THEN
        PERFORM outbox_store_lock_ids(messages);
    END IF;
    IF has_sourceless THEN
        messages := outbox_recall_sources(messages);
        discards := outbox_recall_sources(discards);
    END IF;

    IF cardinality(discards) > 0 THEN
        INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state)
        SELECT d.aggregate_id, d.source, d.outbox_id, 'discarded' FROM unnest(discards) AS d
        ON CONFLICT DO NOTHING;
    END IF;

    -- For a single message, a verdict costs less than this shortcut.
    IF cardinality(messages) > 1 AND NOT (has_sourceless OR has_foreign) THEN
        ordinary := outbox_classify_ordinary(messages);
    END IF;
    admitted := outbox_store_admit(messages, ordinary, are_external);

    gated := 0;
    IF cardinality(admitted) > 0 THEN
        gated := outbox_store_insert(admitted);
    END IF;
    IF are_external IS NOT TRUE THEN
        gated := outbox_store_waits(messages || discards, admitted, gated);
    END IF;
    stored := cardinality(admitted) - gated;
    duplicates := cardinality(messages) - cardinality(admitted);
END
$$;

COMMENT ON FUNCTION outbox_store IS
    'Internal: the one way into an inbox. It drops duplicates, and stores doubtful messages as gates';

-- `arrived` has the whole batch, and `admitted` what was inserted of it. A late message first stops its untried
-- successors, as a missing one does, so that it can take its place even if that has to wait.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_waits(arrived outbox_incoming[], admitted outbox_incoming[], gates integer)
RETURNS integer LANGUAGE plpgsql AS $$
BEGIN
    IF NOT outbox_follow_links(arrived) AND gates = 0 THEN
        RETURN 0;
    END IF;

    PERFORM outbox_begin_wait(m.aggregate_id, m.source, min(m.outbox_id))
    FROM unnest(admitted) AS m WHERE m.error_code LIKE '%LateArrival%'
    GROUP BY m.aggregate_id, m.source;
    PERFORM outbox_place(w.aggregate_id) FROM outbox_wait AS w
    WHERE w.aggregate_id = ANY (ARRAY(SELECT (unnest(arrived)).aggregate_id));

    -- A late message needs no operator if it has taken its place, or is still going to.
    RETURN gates - (
        SELECT count(*) FROM unnest(admitted) AS m
        WHERE m.error_code = 'LateArrival'
          AND (EXISTS (SELECT FROM outbox_wait AS w WHERE w.aggregate_id = m.aggregate_id)
               OR (SELECT o.status FROM outbox AS o WHERE o.id = coalesce(
                       (SELECT r.message_id FROM outbox_reordered AS r WHERE r.former_id = m.id), m.id)) = 'pending'));
END
$$;

COMMENT ON FUNCTION outbox_store_waits IS
    'Internal: starts and ends the waits of a stored batch, and returns how many of its gates need an operator';

-- A subscription can filter on each of the three. PostgreSQL inlines this function.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_stream(source text, aggregate_type text, event_type text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT left(source || ' ' || aggregate_type || ' ' || event_type, 400)
$$;

COMMENT ON FUNCTION outbox_stream IS
    'Internal: names the messages that a topic''s filter on types lets through together';

-- A late message goes directly before the first one that has its source and a higher id there. All others
-- keep the order of their arrival: nothing orders two sources, and the id of a copy or a conflicting message is
-- not its place. That of a replay puts it before its successors, but no other message before it.
--
-- The messages keep their ids for as long as those rise in the new order. The rest must move to the end.
-- The plan leaves out the messages up to `after_id`.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_reorder_plan(aggregate text, after_id bigint DEFAULT 0)
RETURNS TABLE (id bigint, place bigint, is_late boolean, is_admitted boolean, must_move boolean, was_tried boolean,
               source text, outbox_id bigint)
LANGUAGE sql STABLE AS $$
    WITH unfinished AS MATERIALIZED (
        SELECT o.id, sent.source, sent.outbox_id, sent.is_replay,
               o.lease_version = 0 AND o.last_error LIKE '%LateArrival:%' AS arrived_late,
               o.status = 'dead' AND o.lease_version = 0 AND o.last_error LIKE 'LateArrival:%'
                   AND o.last_error NOT LIKE '%EscapedContent:%' AS is_only_late,
               -- An earlier move has cleared first_tried_at.
               o.first_tried_at IS NOT NULL
                   OR (SELECT true FROM outbox_failure AS f WHERE f.message_id = o.id LIMIT 1) AS was_tried
        FROM outbox AS o
        LEFT JOIN LATERAL (
            SELECT r.source, r.outbox_id,
                   (SELECT c.original_id FROM outbox_received_cause AS c WHERE c.message_id = o.id) IS NOT NULL AS is_replay
            FROM outbox_received AS r
            WHERE r.message_id = o.id AND r.outbox_id IS NOT NULL
              AND o.headers ->> 'outbox:id' NOT LIKE '%-conflict-%'
            LIMIT 1) AS sent ON true
        WHERE (o.aggregate_id, o.id) > (aggregate, after_id)
          AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status IN ('pending', 'processing', 'dead')
    ), placed AS (
        SELECT u.*, row_number() OVER (ORDER BY u.goes_before, u.outbox_id, u.id) AS place
        FROM (SELECT u.*,
                     CASE WHEN u.outbox_id IS NULL THEN u.id
                          ELSE least(u.id, min(u.id) FILTER (WHERE NOT u.is_replay)
                                           OVER (PARTITION BY u.source ORDER BY u.outbox_id DESC)) END AS goes_before
              FROM unfinished AS u) AS u
    )
    SELECT p.id, p.place, p.goes_before < p.id OR p.arrived_late IS TRUE, p.is_only_late IS TRUE,
           bool_or(p.id < p.previous_id) OVER (ORDER BY p.place) IS TRUE, p.was_tried IS TRUE, p.source, p.outbox_id
    FROM (SELECT p.*, lag(p.id) OVER (ORDER BY p.place) AS previous_id FROM placed AS p) AS p
$$;

COMMENT ON FUNCTION outbox_reorder_plan IS
    'Internal: the right place of each unfinished message of an aggregate';

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_begin_wait, outbox_excess, outbox_exclude, outbox_follow_links,
        outbox_had_link_digested, outbox_invalid_part, outbox_is_untried, outbox_knows_order,
        outbox_lacks_predecessor, outbox_last_tried, outbox_lock_aggregates, outbox_place,
        outbox_place_next, outbox_recall_sources, outbox_reorder_plan, outbox_replay_digest,
        outbox_set_waiting, outbox_start_reading, outbox_stop_waiting, outbox_store_waits,
        outbox_stream}';
    replaced CONSTANT name[] := '{
        outbox_apply_moved, outbox_classify_by_id, outbox_classify_replay, outbox_delete_replaced,
        outbox_enqueue_or_gate, outbox_erase, outbox_parse, outbox_purge_records,
        outbox_receive_parse, outbox_record_cause, outbox_record_failure, outbox_refusal,
        outbox_reorder, outbox_reorder_obstacle, outbox_repaired, outbox_resend_obstacle,
        outbox_store, outbox_test_request, outbox_with_cause}';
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

REVOKE ALL ON FUNCTION outbox_begin_wait, outbox_exclude, outbox_follow_links,
    outbox_had_link_digested, outbox_is_untried, outbox_knows_order, outbox_lacks_predecessor,
    outbox_last_tried, outbox_lock_aggregates, outbox_place, outbox_place_next,
    outbox_recall_sources, outbox_reorder_plan, outbox_replay_digest, outbox_set_waiting,
    outbox_start_reading, outbox_stop_waiting, outbox_store_waits, outbox_stream FROM PUBLIC;

GRANT EXECUTE ON FUNCTION outbox_excess, outbox_invalid_part TO PUBLIC;

-- The role dispatcher can have any prefix, so its privilege on outbox_raise_horizon identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_raise_horizon'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_place_next TO %s', grantee);
    END LOOP;
END
$$;

-- The role operator can have any prefix, so its privilege on outbox_erase identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_erase'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_stop_waiting TO %s', grantee);
    END LOOP;
END
$$;

-- The role receiver can have any prefix, so its privilege on outbox_receive identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_receive'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_exclude, outbox_start_reading TO %s', grantee);
    END LOOP;
END
$$;
