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
    is_discarded boolean;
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
        -- A notice stands in for a message that its producer has skipped, and counts as a discard of that.
        is_discarded := event_types[place] = 'outbox:skipped'
            AND split_part(message_headers[place] ->> 'outbox:link', ' ', 3) = 'skip';
        IF subscribed <> '{}' AND is_discarded IS NOT TRUE THEN
            unversioned := regexp_replace(event_types[place] COLLATE "C", '([.]v[0-9]+)+$', '');
            -- A message without a type may have lost it on its way. Nothing could resend an external one.
            IF NOT are_external AND unversioned <> ALL (subscribed || 'unknown'::text) THEN
                discarded := array_append(discarded, unversioned);
                is_discarded := true;
            END IF;
        END IF;
        IF is_discarded THEN
            IF deduplication_ids IS NOT NULL AND from_kafka[place] IS NULL AND outbox_ids[place] IS NOT NULL THEN
                discard.source := sources[place];
                discard.outbox_id := outbox_ids[place];
                discard.aggregate_id := aggregate_ids[place];
                discard.link := message_headers[place] ->> 'outbox:link';
                discards := array_append(discards, discard);
            END IF;
            CONTINUE;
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
            message_headers[place] - '{traceparent,tracestate,Replayed,outbox:time,outbox:moved-to}'::text[]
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
