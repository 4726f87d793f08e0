-- A database that has moved pauses until an operator says whether it is the original. It rewrites no table.

ALTER TABLE outbox_identity ADD COLUMN move_expected_until timestamptz, ADD COLUMN original_source text COLLATE "C";
COMMENT ON COLUMN outbox_identity.move_expected_until IS
    'Until then, the next database that this one becomes is the original, and does not pause';
COMMENT ON COLUMN outbox_identity.original_source IS 'In a declared copy: the source of its original';

CREATE TABLE outbox_queue (
    address text COLLATE "C" PRIMARY KEY,
    is_inherited boolean NOT NULL DEFAULT false
);
COMMENT ON TABLE outbox_queue IS
    'The queues, topics and other databases'' inboxes that this outbox or inbox has sent to or read';
COMMENT ON COLUMN outbox_queue.is_inherited IS 'This database is a declared copy, and its original uses the address';

-- Until now, only a running dispatcher's lease has named its queues. A copy may have been declared before this upgrade.
WITH declared AS (
    SELECT a.before ->> 'source' AS original_source
    FROM (SELECT * FROM outbox_audit WHERE kind = 'outbox' AND action = 'source' ORDER BY id DESC LIMIT 1) AS a
    WHERE a.after ? 'is_copy'
), noted AS (
    UPDATE outbox_identity SET original_source = d.original_source FROM declared AS d
)
INSERT INTO outbox_queue (address, is_inherited)
SELECT DISTINCT used.address, EXISTS (TABLE declared)
FROM outbox_destination AS d
CROSS JOIN LATERAL (SELECT value FROM jsonb_each_text(d.routes) UNION SELECT unnest(d.source_queues)) AS used (address)
WHERE d.kind = 'dispatcher' AND (used.address LIKE 'arn:%' OR used.address ~ '^[^:]+/[^:]+$');

DO $$
BEGIN
    EXECUTE format('ALTER TABLE outbox_queue OWNER TO %s',
                   (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox'::regclass));
END
$$;

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- Execute: dispatcher, operator, receiver
CREATE OR REPLACE FUNCTION outbox_admit(own_source text, addresses text[]) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    pause text;
BEGIN
    PERFORM outbox_settle_move();
    pause := outbox_pause(own_source, addresses);
    IF pause IS NOT NULL THEN
        RAISE EXCEPTION '%', pause USING ERRCODE = 'OBOX2';
    END IF;

    IF NOT addresses <@ ARRAY(SELECT q.address COLLATE "default" FROM outbox_queue AS q) THEN
        INSERT INTO outbox_queue (address) SELECT DISTINCT unnest(addresses) ORDER BY 1 ON CONFLICT DO NOTHING;
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_admit IS
    'Before a process sends or receives: fails if the database is paused, and otherwise records its queues';

-- With `move_within`, it also confirms the next database that this one becomes in that time. The limit keeps a
-- later backup from confirming itself in a rehearsal.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_confirm_original(operator_name text, why text, move_within interval)
RETURNS text LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    kept outbox_identity;
BEGIN
    INSERT INTO outbox_identity (source, move_expected_until) VALUES (outbox_audited_source(), now() + move_within)
    ON CONFLICT (one) DO UPDATE SET location = excluded.location, move_expected_until = excluded.move_expected_until
    RETURNING * INTO kept;

    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (operator_name, 'source', 'outbox', 'outbox', why, jsonb_build_object('source', kept.source),
            jsonb_strip_nulls(jsonb_build_object('source', kept.source, 'move_expected_until', kept.move_expected_until)));
    RETURN kept.source;
END
$$;

COMMENT ON FUNCTION outbox_confirm_original IS
    'For `outbox source --keep`: ends the pause of a database that has moved, and returns its source';

-- A logical copy has the source, the queues and the unsent messages of its original, and only an operator
-- knows which of the two continues. Until then, neither sending nor receiving is safe (P1, P9).
--
-- `own_source` is the source under which the caller sends, and `addresses` are the queues that it uses.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_pause(own_source text DEFAULT NULL, addresses text[] DEFAULT '{}')
RETURNS text LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
DECLARE
    stored outbox_identity;
    inherited text;
BEGIN
    SELECT * INTO stored FROM outbox_identity;
    IF stored.location <> outbox_location() THEN
        -- A database that was never used, such as a test's copy of a template, can harm nobody.
        IF stored.move_expected_until > now()
            OR NOT (EXISTS (SELECT FROM outbox_queue) OR EXISTS (SELECT FROM outbox_received)
                    OR EXISTS (SELECT FROM outbox_received_expired) OR EXISTS (SELECT FROM outbox_purge_bound)
                    OR EXISTS (SELECT FROM outbox AS o WHERE o.lease_version > 0))
        THEN
            RETURN NULL;
        END IF;
        RETURN 'this database was restored, upgraded or copied, so it neither sends nor receives. If it is the '
            'original, run `outbox restore` if it has lost commits, and otherwise `outbox source --keep --reason '
            'TEXT`. If it is a copy, run `outbox source --renew --reason TEXT`';
    END IF;

    IF own_source = stored.original_source THEN
        RETURN 'this database is a copy, but this process has the source of its original: restart it, without '
            '--source or the key `source`';
    END IF;

    SELECT min(q.address) INTO inherited FROM outbox_queue AS q WHERE q.is_inherited AND q.address = ANY (addresses);
    RETURN 'this database is a copy, and ' || inherited || ' belongs to its original: give the copy its own. If '
        'both are meant to use it, as shards are, run `outbox source --keep --share-queues --reason TEXT`';
END
$$;

COMMENT ON FUNCTION outbox_pause IS
    'Why this database neither sends nor receives, or NULL';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_settle_move() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    is_expected boolean;
    drawn CONSTANT text := right(gen_random_uuid()::text, 12);
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_identity AS i WHERE i.location <> outbox_location())
        OR outbox_pause() IS NOT NULL
    THEN
        RETURN;
    END IF;

    SELECT i.move_expected_until > now() INTO is_expected
    FROM outbox_identity AS i WHERE i.location <> outbox_location() FOR UPDATE;
    IF NOT FOUND THEN
        -- Another session was first.
        RETURN;
    ELSIF is_expected THEN
        PERFORM outbox_confirm_original(session_user, 'the move was expected', NULL);
        RETURN;
    END IF;

    -- Its entry looks like that of a new installation, which is the only kind that a test cleaner can empty.
    UPDATE outbox_identity SET source = drawn, location = DEFAULT, move_expected_until = NULL WHERE one;
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (session_user, 'source', 'outbox', 'outbox', 'a copy of an unused database', '{}',
            jsonb_build_object('source', drawn));
END
$$;

COMMENT ON FUNCTION outbox_settle_move IS
    'Internal: confirms a move that was expected, and gives the copy of an unused database a new source';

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
    has_moved boolean;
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
           ARRAY(SELECT s.event_type FROM outbox_subscription AS s),
           cardinality(sources) > 0 AND (SELECT i.location FROM outbox_identity AS i WHERE i.one) <> outbox_location()
    INTO is_inbox, subscribed, has_moved;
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

    -- A provider's event comes through the application's API, which a pause leaves running.
    IF has_moved AND are_external THEN
        PERFORM outbox_settle_move();
    ELSIF has_moved THEN
        PERFORM outbox_admit(NULL, '{}');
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

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_admit, outbox_confirm_original, outbox_pause, outbox_settle_move}';
    replaced CONSTANT name[] := '{
        outbox_store}';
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

REVOKE ALL ON FUNCTION outbox_admit, outbox_confirm_original, outbox_settle_move FROM PUBLIC;

GRANT EXECUTE ON FUNCTION outbox_pause TO PUBLIC;

-- The role dispatcher can have any prefix, so its privilege on outbox_raise_horizon identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_raise_horizon'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_admit TO %s', grantee);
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
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_admit, outbox_confirm_original TO %s', grantee);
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
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_admit TO %s', grantee);
    END LOOP;
END
$$;
