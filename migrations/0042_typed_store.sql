-- outbox_store and outbox_apply are split into steps, which pass declared types. Their behaviour is the
-- same. No table is changed.

CREATE TYPE outbox_action AS ENUM ('store', 'drop', 'gate');

-- Only a gate has a code, such as LateArrival, and a detail for the operator.
CREATE TYPE outbox_verdict AS (action outbox_action, code text, detail text);
COMMENT ON TYPE outbox_verdict IS 'Internal: what an inbox does with a message that arrives';

CREATE TYPE outbox_incoming AS (
    source text,
    producer_id text,
    outbox_id bigint,       -- The id in the producer's outbox, or NULL if no outbox sent it.
    aggregate_type text,
    aggregate_id text,
    event_type text,
    payload jsonb,
    headers jsonb,
    written_at timestamptz, -- The header outbox:time.
    digest bytea,
    body_hash bigint,       -- The hash of the body without its SNS envelopes.
    envelope_id text,       -- The id of the innermost of those envelopes.
    deduplication_id text,
    is_escaped boolean,     -- The message has characters that this database cannot store.
    original text,          -- The broker's record, if the message may not be stored as it came.
    kafka jsonb,            -- outbox_classify_kafka lists the keys.
    id bigint,              -- The id in this inbox, once the message is admitted.
    last_error text         -- The reason to store the message as a gate.
);
COMMENT ON TYPE outbox_incoming IS 'Internal: a message on its way into an inbox';

DO $$
DECLARE
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    name text;
BEGIN
    FOREACH name IN ARRAY ARRAY['outbox_action', 'outbox_verdict', 'outbox_incoming'] LOOP
        EXECUTE format('ALTER TYPE %I OWNER TO %s', name, owner);
    END LOOP;
END
$$;

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- This function locks the message's aggregate and records the message (P10). It also makes the message
-- the cause of what the transaction enqueues from then on (P11).
--
-- Execute: handler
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
BEGIN
    IF (starts_with(key, own_source || '-') AND suffix ~ '^[0-9]{1,18}(?:-r[0-9]{1,9})?$') IS NOT TRUE
    THEN
        PERFORM outbox_apply_reject_key(key, own_source);
    END IF;
    wanted := split_part(suffix, '-r', 1);
    key_revision := '0' || split_part(suffix, '-r', 2);

    SELECT outbox_apply_lock(o.aggregate_id),
           (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = o.aggregate_id)
    INTO lock_key, last_applied FROM outbox AS o WHERE o.id = wanted;
    IF NOT pg_try_advisory_xact_lock(lock_key) THEN
        PERFORM outbox_apply_wait(wanted, lock_key);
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
        PERFORM outbox_apply_reject(wanted, 'is unknown or was purged: roll back, and check that the '
            'handler uses the database of the inbox');
    ELSIF message.skip_reason IS NOT NULL THEN
        PERFORM outbox_apply_reject(wanted, 'was skipped by an operator: roll back');
    ELSIF cardinality(revisions) <> key_revision THEN
        PERFORM outbox_apply_reject(wanted, 'was retried or replaced by an operator, so this request is '
            'stale: roll back');
    END IF;

    -- In the usual case, the message is later than all that its aggregate has applied.
    IF is_next THEN
        IF message.predecessor IS NOT NULL THEN
            IF outbox_requires_apply() THEN
                PERFORM outbox_apply_check_predecessor(wanted, message.predecessor);
            END IF;
        END IF;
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

    SELECT a.revision, a.transaction_id, a.applied_at INTO applied
    FROM outbox_applied AS a WHERE a.message_id = wanted;
    IF applied.transaction_id = pg_current_xact_id_if_assigned() THEN
        -- A statement calls this once for each row, and again after it has waited for a row. Only
        -- this function has that statement's snapshot, so the next line cannot move into another.
        is_earlier_statement := outbox_statement_sees_record(wanted);
        GET DIAGNOSTICS callers = PG_CONTEXT;
        IF is_earlier_statement AND applied.applied_at >= statement_timestamp()
            AND strpos(callers, E'\n') > 0
        THEN
            PERFORM outbox_apply_check_wrapper(wanted, callers);
        END IF;
        RETURN NOT is_earlier_statement;
    END IF;
    RETURN outbox_apply_duplicate(wanted, applied.revision, revisions);
END
$$;

COMMENT ON FUNCTION outbox_apply IS
    'Call it first in the transaction of a handler. True: apply the message. False: applied before';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_check_predecessor(wanted bigint, predecessor bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF (SELECT e.effect FROM outbox_effects(ARRAY[predecessor]) AS e) <> 'applied' THEN
        PERFORM outbox_apply_reject(wanted, format(
            'is behind message %s, which is not applied: roll back', predecessor));
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_apply_check_predecessor IS
    'Internal: with --require-apply, rejects a message whose unfinished predecessor is not applied';

-- A wrapper function runs a statement of its own for each row, so all rows but the first would get
-- false. That looks like a function that is given one message twice, as in a test. So it is an error
-- only while a statement that writes is calling the wrapper. `callers` is outbox_apply's call stack.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_check_wrapper(wanted bigint, callers text) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    problem CONSTANT text := format('message %s was passed to outbox_apply again through a function, '
        'where only the first call is true: call that function once, not for each row', wanted);
BEGIN
    -- Each statement of the call stack is quoted after "SQL", from the innermost outward.
    IF concat(current_query(), regexp_replace(callers, '^.*\moutbox_apply\M', '')) ~*
        ('(^|\nSQL[^"\n]*")(\s|/\*([^*]|\*+[^*/])*\*+/|--[^\n]*\n|(begin|start|set)\M[^;]*;)*'
         || '(with|insert|update|delete|merge)\M')
    THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RAISE WARNING 'outbox: %', problem;
END
$$;

COMMENT ON FUNCTION outbox_apply_check_wrapper IS
    'Internal: fails or warns if one statement passes a message to outbox_apply twice through a function';

-- The aggregate is past this message, and this transaction has not applied it. `applied_revision` is that
-- of its record, if it has one. `revisions` are the operators' retries and replacements, in order.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_duplicate(wanted bigint, applied_revision integer, revisions text[])
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF applied_revision IS NULL THEN
        PERFORM outbox_apply_reject(wanted, 'was not applied, but a later message of its aggregate was: '
            'roll back, and run `outbox verify` on this schema');
    ELSIF 'replace' = ANY (revisions[applied_revision + 1:]) THEN
        PERFORM outbox_apply_reject(wanted, 'was applied before an operator replaced it, so the new '
            'contents cannot be applied: roll back, and skip it');
    ELSIF cardinality(revisions) > applied_revision OR outbox_requires_apply() THEN
        PERFORM FROM outbox_effects(ARRAY[wanted]) AS e WHERE e.effect = 'refused';
        IF FOUND THEN
            PERFORM outbox_apply_reject(wanted, 'was recorded by a request that then failed, so its '
                'effect may be missing: roll back, and see `outbox status`');
        END IF;
    END IF;
    RETURN false;
END
$$;

COMMENT ON FUNCTION outbox_apply_duplicate IS
    'Internal: returns false for a message that was applied before, or rejects it if that is in doubt';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_reject(wanted bigint, problem text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    RAISE EXCEPTION 'message % %', wanted, problem USING ERRCODE = 'object_not_in_prerequisite_state';
END
$$;

COMMENT ON FUNCTION outbox_apply_reject IS
    'Internal: raises the error for a message that must not be applied';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_reject_key(key text, own_source text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = CASE
        WHEN key ~ '.-[0-9]{1,18}(?:-r[0-9]{1,9})?$'
        THEN format('the idempotency key is not from source %s: call outbox_apply in the schema '
                    'of the inbox that sent the request; in a test, get the request from '
                    'outbox_test_request', own_source)
        ELSE 'the idempotency key is missing or malformed: pass the idempotencykey of the event '
             'unchanged; in a test, get the request from outbox_test_request' END;
END
$$;

COMMENT ON FUNCTION outbox_apply_reject_key IS
    'Internal: raises the error for an idempotency key that is not from this inbox';

-- The lock_timeout of outbox_apply is short, since each waiting request occupies one of the handler's
-- connections.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_wait(wanted bigint, lock_key bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_advisory_xact_lock(lock_key);
EXCEPTION WHEN lock_not_available THEN
    RAISE EXCEPTION 'message % waits for an earlier request of its aggregate, whose '
        'transaction is still open: roll back; `outbox status` names its session', wanted
        USING ERRCODE = 'lock_not_available';
END
$$;

COMMENT ON FUNCTION outbox_apply_wait IS
    'Internal: waits for the transaction that holds the lock of the message''s aggregate';

-- The first rule that drops or gates the message decides.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    verdict outbox_verdict;
BEGIN
    -- An ordinary message resembles no record, and has the highest id so far. Five probes show that.
    IF message.outbox_id IS NOT NULL AND message.source <> no_source
        AND NOT message.headers ? 'outbox:moved-to'
    THEN
        PERFORM FROM outbox_received AS r WHERE r.producer_id = message.producer_id
        UNION ALL
        SELECT FROM outbox_received_traits AS t WHERE t.is_foreign AND t.body_hash = message.body_hash
        UNION ALL
        SELECT FROM outbox_received_expired AS e
        WHERE e.aggregate_id = message.aggregate_id AND e.outbox_id >= message.outbox_id
        UNION ALL
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = message.aggregate_id AND r.source = message.source
          AND r.outbox_id > message.outbox_id
        UNION ALL
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = message.aggregate_id AND r.source = no_source
          AND r.outbox_id > message.outbox_id
        LIMIT 1;
        IF NOT FOUND THEN
            RETURN ('store', NULL, NULL)::outbox_verdict;
        END IF;
    END IF;

    verdict := outbox_classify_by_id(message);
    IF verdict.action = 'store' THEN
        verdict := outbox_classify_by_body(message);
    END IF;
    IF verdict.action <> 'store' THEN
        RETURN verdict;
    ELSIF message.outbox_id IS NULL THEN
        RETURN outbox_classify_by_age(message);
    END IF;
    RETURN outbox_classify_by_order(message);
END
$$;

COMMENT ON FUNCTION outbox_classify IS
    'Internal: whether to store a message, drop it as a duplicate, or store it as a gate';

-- A message without an outbox's id has only its time to show that its record may have been purged.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_by_age(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM outbox_received_horizon AS h
    WHERE h.source = message.source AND h.written_at >= message.written_at;
    IF FOUND THEN
        RETURN ('gate', 'PossibleDuplicate',
                'the record of messages this old has expired, so it may have been applied')::outbox_verdict;
    END IF;
    RETURN ('store', NULL, NULL)::outbox_verdict;
END
$$;

COMMENT ON FUNCTION outbox_classify_by_age IS
    'Internal: gates a message that is no newer than the purged records of its source';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_by_body(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    hash CONSTANT bigint := message.body_hash;
    -- A Kafka record without an id of its own is known by its partition, offset and timestamp.
    by_position CONSTANT text := '^[0-9]+-[0-9]+-[0-9]+$';
    alike bigint;
BEGIN
    IF starts_with(message.source, 'kafka:') AND message.outbox_id IS NULL
        AND message.producer_id !~ by_position
    THEN
        RETURN ('store', NULL, NULL)::outbox_verdict;
    END IF;
    SELECT t.message_id INTO alike
    FROM (SELECT * FROM outbox_received_traits AS t
          -- With `=`, the planner could read the primary key backward instead.
          WHERE t.is_foreign = (message.outbox_id IS NOT NULL) AND t.body_hash BETWEEN hash AND hash
          ORDER BY t.body_hash DESC, t.message_id DESC LIMIT 100) AS t
    CROSS JOIN LATERAL (
        SELECT * FROM outbox_received AS r WHERE r.message_id = t.message_id LIMIT 1) AS r
    WHERE coalesce(t.type_hash = hashtext(nullif(message.event_type, 'unknown')), true)
      AND NOT (starts_with(r.source, 'kafka:') AND t.is_foreign AND r.producer_id !~ by_position)
      -- A copy must not stop every later message with a common body such as {}. It arrived after
      -- its original was written, and in another group it is taken for a copy of only one.
      AND (NOT t.is_foreign
           OR coalesce(message.written_at <= r.received_at, true)
              AND (SELECT o.skip_reason FROM outbox AS o WHERE o.id = t.message_id) IS NULL
              AND (message.written_at IS NOT NULL AND r.aggregate_id = message.aggregate_id
                   OR t.message_id > ALL (
                       SELECT own.message_id FROM outbox_received_traits AS own
                       WHERE NOT own.is_foreign AND own.body_hash BETWEEN hash AND hash
                       ORDER BY own.body_hash DESC, own.message_id DESC LIMIT 1)))
    LIMIT 1;
    IF FOUND THEN
        RETURN ('gate', 'PossibleDuplicate', format('message %s has the same body, and one of the two may '
            'be a copy that lost its attributes; compare the two', alike))::outbox_verdict;
    END IF;
    RETURN ('store', NULL, NULL)::outbox_verdict;
END
$$;

COMMENT ON FUNCTION outbox_classify_by_body IS
    'Internal: compares a message that has no outbox''s id with those that have one, and the reverse';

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
        IF is_same_id AND is_same_group AND coalesce(known.digest = message.digest, true) THEN
            RETURN ('drop', NULL, NULL)::outbox_verdict;
        -- Without the time of writing, equal contents could come from two outboxes.
        ELSIF may_be_same_id AND known.digest = message.digest AND message.headers ? 'outbox:time'
            AND (is_same_group OR message.aggregate_id = 'no-group:' || message.outbox_id)
        THEN
            RETURN ('drop', NULL, NULL)::outbox_verdict;
        ELSIF is_same_id AND message.source <> no_source THEN
            conflicting := known.message_id;
        ELSIF known.digest = message.digest THEN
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

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_by_order(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    sources text[] := ARRAY[message.source];
    is_late boolean;
BEGIN
    -- A message without a source may be from any outbox.
    IF message.source = no_source THEN
        sources := outbox_receive_sources(message.aggregate_id);
    END IF;
    PERFORM FROM outbox_received_expired AS e
    WHERE e.aggregate_id = message.aggregate_id AND e.outbox_id >= message.outbox_id
      AND CASE WHEN e.source = ANY (sources) THEN true
               WHEN e.source <> no_source THEN false
               WHEN e.outbox_id = message.outbox_id THEN true
               -- No record expires sooner.
               ELSE outbox_may_precede(message, e.outbox_id, 0, now() - interval '30 days') END;
    IF FOUND THEN
        RETURN ('gate', 'PossibleDuplicate',
                'the record of ids this old has expired, so it may have been applied')::outbox_verdict;
    END IF;

    is_late := EXISTS (
        SELECT FROM unnest(sources) AS s (source) CROSS JOIN LATERAL (
            SELECT FROM outbox_received AS r
            WHERE r.aggregate_id = message.aggregate_id AND r.source = s.source
              AND r.outbox_id > message.outbox_id
              -- The id of a replay is not its place in the order.
              AND (SELECT c.original_id FROM outbox_received_cause AS c
                   WHERE c.message_id = r.message_id) IS NULL
            LIMIT 1) AS later
    ) OR EXISTS (
        SELECT FROM (SELECT * FROM outbox_received AS r
                     WHERE r.aggregate_id = message.aggregate_id AND r.source = no_source
                       AND r.outbox_id > message.outbox_id
                     ORDER BY r.outbox_id LIMIT 10) AS r
        -- The time is the start of the producer's transaction, so a later id can have an earlier one.
        WHERE outbox_may_precede(message, r.outbox_id, r.message_id, least(
            r.received_at, (SELECT t.written_at + interval '1 minute'
                            FROM outbox_received_traits AS t WHERE t.message_id = r.message_id))));
    IF NOT is_late AND message.headers ? 'outbox:moved-to' THEN
        is_late := outbox_is_behind_move(message);
    END IF;
    IF is_late THEN
        RETURN ('gate', 'LateArrival', 'it arrived after a later message of its aggregate')::outbox_verdict;
    END IF;
    RETURN ('store', NULL, NULL)::outbox_verdict;
END
$$;

COMMENT ON FUNCTION outbox_classify_by_order IS
    'Internal: gates an outbox''s message if the inbox has, or has purged, a later one of its aggregate';

-- message.kafka has what only the receiver knows:
--   source    kafka:TOPIC
--   alias     the id header of an outbox's record
--   added     the names of the headers that it got after it had left the outbox
--   isUnread  the inbox has never been at this offset, so the record's age does not matter
--   omitted   why the record was too large to pass
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_kafka(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    event CONSTANT integer := hashtext(nullif(message.event_type, 'unknown'));
    alias CONSTANT text COLLATE "C" := message.kafka ->> 'alias';
    known_id bigint;
    is_same boolean;
    verdict outbox_verdict;
BEGIN
    -- Two records of one identity are the same if their key, value and event type are.
    SELECT r.message_id,
           r.aggregate_id = message.aggregate_id
           AND (coalesce(r.digest = message.digest, true) OR EXISTS (
               SELECT FROM outbox_received_traits AS t
               WHERE t.message_id = r.message_id AND t.body_hash + 0 = message.body_hash
                 AND t.type_hash IS NOT DISTINCT FROM event
                 -- Two outboxes may have one source by mistake.
                 AND (message.outbox_id IS NULL OR t.written_at IS NOT DISTINCT FROM message.written_at)))
           AND NOT EXISTS (SELECT FROM outbox_received_alias AS a
                           WHERE a.message_id = r.message_id AND a.producer_id <> alias)
    INTO known_id, is_same
    FROM (SELECT * FROM outbox_received AS r WHERE r.producer_id = message.producer_id OFFSET 0) AS r
    WHERE r.source = message.source ORDER BY 2 DESC LIMIT 1;

    -- Two relays encode a row differently, so between them only the key is compared.
    IF known_id IS NULL AND message.outbox_id IS NULL THEN
        SELECT r.message_id, r.aggregate_id = message.aggregate_id INTO known_id, is_same
        FROM outbox_received_alias AS a CROSS JOIN LATERAL (
            SELECT * FROM outbox_received AS r WHERE r.message_id = a.message_id LIMIT 1) AS r
        WHERE a.producer_id = message.producer_id AND a.source = message.source ORDER BY 2 DESC LIMIT 1;
    ELSIF known_id IS NULL AND alias IS NOT NULL THEN
        SELECT r.message_id, r.aggregate_id = message.aggregate_id INTO known_id, is_same
        FROM (SELECT * FROM outbox_received AS r WHERE r.producer_id = alias OFFSET 0) AS r
        WHERE r.source = message.kafka ->> 'source' ORDER BY 2 DESC, 1 LIMIT 1;
        IF is_same THEN
            -- The other relay's copy becomes this message, so that `outbox reconcile` finds it.
            PERFORM outbox_store_alias(message, known_id);
            UPDATE outbox_received AS r
            SET source = message.source, producer_id = message.producer_id, outbox_id = message.outbox_id,
                digest = CASE WHEN r.digest IS NOT NULL THEN message.digest END
            WHERE r.message_id = known_id;
            UPDATE outbox_received_traits AS t
            SET is_foreign = false, written_at = message.written_at, type_hash = event,
                body_hash = CASE WHEN t.body_hash IS NOT NULL THEN message.body_hash END
            WHERE t.message_id = known_id;
        END IF;
    END IF;

    IF is_same THEN
        RETURN ('drop', NULL, NULL)::outbox_verdict;
    ELSIF known_id IS NOT NULL THEN
        RETURN ('gate', 'ConflictingId', format('message %s has the same producer''s id, but another key, '
            'value or type; compare the two', known_id))::outbox_verdict;
    ELSIF message.outbox_id IS NOT NULL THEN
        RETURN outbox_classify(message);
    END IF;
    verdict := outbox_classify_by_body(message);
    IF verdict.action = 'store' AND NOT message.kafka @> '{"isUnread": true}' THEN
        verdict := outbox_classify_by_age(message);
    END IF;
    RETURN verdict;
END
$$;

COMMENT ON FUNCTION outbox_classify_kafka IS
    'Internal: outbox_classify for a Kafka record';

-- An ordinary message resembles no record and no earlier message of the array, and has its aggregate's
-- highest id so far. It needs no verdict of its own, so a new rule for duplicates or gates must also
-- exclude its messages here, and in the first statement of outbox_classify.
--
-- Every message must have a source and an outbox's id.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_ordinary(messages outbox_incoming[]) RETURNS integer[]
LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
BEGIN
    RETURN ARRAY(
        SELECT m.place
        FROM (SELECT u.*, max(u.outbox_id) OVER (PARTITION BY u.aggregate_id ORDER BY u.place) AS highest
              FROM (SELECT (unnest(messages)).aggregate_id COLLATE "C", (unnest(messages)).outbox_id,
                           generate_subscripts(messages, 1) AS place) AS u) AS m
        WHERE m.outbox_id = m.highest
          AND array_position(ARRAY(SELECT (unnest(messages)).outbox_id), m.outbox_id) = m.place
          AND NOT messages[m.place].headers ? 'outbox:moved-to'
          AND (messages[m.place].kafka ? 'alias') IS NOT TRUE
          AND NOT EXISTS (
              SELECT FROM outbox_received AS r WHERE r.producer_id = messages[m.place].producer_id
              UNION ALL
              SELECT FROM outbox_received_traits AS t
              WHERE t.is_foreign AND t.body_hash = messages[m.place].body_hash
              UNION ALL
              SELECT FROM outbox_received_expired AS e
              WHERE e.aggregate_id = m.aggregate_id AND e.outbox_id >= m.outbox_id
              UNION ALL
              SELECT FROM outbox_received AS r
              WHERE r.aggregate_id = m.aggregate_id AND r.source = messages[m.place].source
                AND r.outbox_id > m.outbox_id
              UNION ALL
              SELECT FROM outbox_received AS r
              WHERE r.aggregate_id = m.aggregate_id AND r.source = no_source
                AND r.outbox_id > m.outbox_id));
END
$$;

COMMENT ON FUNCTION outbox_classify_ordinary IS
    'Internal: the places of the messages that are certainly new and in order';

-- This function carries P11. The message must have its id in this inbox.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_replay(message outbox_incoming) RETURNS outbox_verdict
LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    header CONSTANT text COLLATE "C" := message.headers ->> 'outbox-cause';
    suffix CONSTANT text := '#' || message.producer_id;
    own outbox_received_cause;
    original_sender text;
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
    -- The digest omits what differs in every replay: the id, also in an unordered message's aggregate
    -- id, the time, the trace context, and the headers that a tracer or a replicator has added.
    own.digest := sha256(convert_to(jsonb_build_array(
        own.key, message.aggregate_type, message.event_type, message.payload,
        CASE WHEN right(message.aggregate_id, length(suffix)) = suffix
             THEN left(message.aggregate_id, 1 - length(suffix)) ELSE message.aggregate_id END,
        (SELECT jsonb_object_agg(h.key, h.value) FROM jsonb_each(message.headers) AS h
         WHERE lower(h.key COLLATE "C") NOT IN ('outbox-cause', 'traceparent', 'tracestate')
           AND (message.kafka -> 'added' ? h.key) IS NOT TRUE
           AND NOT starts_with(h.key, 'outbox:')))::text, getdatabaseencoding()));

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
              AND (c.sender = message.source OR no_source IN (c.sender, message.source))
            ORDER BY c.sender <> message.source LIMIT 1;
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

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_is_behind_move(message outbox_incoming) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    -- A move makes ids rise across shards, also across further moves that the sender cannot know.
    RETURN EXISTS (
        SELECT FROM unnest(outbox_receive_sources(message.aggregate_id)) AS s (source)
        LEFT JOIN LATERAL (
            SELECT r.outbox_id,
                   (SELECT t.written_at FROM outbox_received_traits AS t
                    WHERE t.message_id = r.message_id) AS written_at
            FROM outbox_received AS r
            WHERE r.aggregate_id = message.aggregate_id AND r.source = s.source AND r.outbox_id > 0
            ORDER BY r.outbox_id DESC LIMIT 1) AS last ON true
        WHERE s.source <> message.source
          AND (CASE WHEN s.source = message.headers ->> 'outbox:moved-to'
                    -- The id fails after `--allow lower-ids`, the time if the clocks differ.
                    THEN last.outbox_id > message.outbox_id OR last.written_at > message.written_at
                    -- An outbox that takes no part in the move has unrelated ids.
                    ELSE last.outbox_id > message.outbox_id
                         AND coalesce(last.written_at >= message.written_at, true)
               END
               OR message.outbox_id < (SELECT e.outbox_id FROM outbox_received_expired AS e
                                 WHERE e.aggregate_id = message.aggregate_id AND e.source = s.source)));
END
$$;

COMMENT ON FUNCTION outbox_is_behind_move IS
    'Internal: whether the inbox has a message from a shard that the aggregate moved to after this message';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_may_precede(
    message outbox_incoming, later_id bigint, later_row bigint, written_by timestamptz)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    own_last bigint;
BEGIN
    IF message.written_at > written_by THEN
        RETURN false;
    ELSIF message.written_at IS NULL THEN
        -- Without a time, nothing else would end the gates of an outbox whose ids are lower. So an
        -- operator who admits one of them decides for the rest.
        SELECT r.message_id INTO own_last FROM outbox_received AS r
        WHERE r.aggregate_id = message.aggregate_id AND r.source = message.source AND r.outbox_id > 0
        ORDER BY r.outbox_id DESC LIMIT 1;
        IF own_last > later_row AND NOT EXISTS (
            SELECT FROM outbox AS o
            WHERE o.id = own_last AND (o.status = 'dead' OR o.skip_reason IS NOT NULL))
        THEN
            RETURN false;
        END IF;
    END IF;
    -- It is attributed to the source that has the nearest id.
    RETURN NOT EXISTS (
        SELECT FROM unnest(outbox_receive_sources(message.aggregate_id)) AS s (source)
        CROSS JOIN LATERAL (
            (SELECT FROM outbox_received AS r
             WHERE r.aggregate_id = message.aggregate_id AND r.source = s.source
               AND r.outbox_id > message.outbox_id AND r.outbox_id < 2 * later_id - message.outbox_id
             LIMIT 1)
            UNION ALL
            SELECT FROM outbox_received_expired AS e
            WHERE e.aggregate_id = message.aggregate_id AND e.source = s.source
              AND e.outbox_id > message.outbox_id
              AND e.outbox_id < 2 * later_id - message.outbox_id) AS nearer
        WHERE s.source NOT IN (message.source, 'outbox:unknown'));
END
$$;

COMMENT ON FUNCTION outbox_may_precede IS
    'Internal: whether a record that has a higher id and no source may be from the outbox of this message';

-- The functions of this folder took an undeclared record up to schema 41. They stay because
-- `migrate --roles` of older programs names them, and because a call of the older outbox_store can
-- outlast the migration. Nothing else calls them.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_compat_incoming(m record) RETURNS outbox_incoming
LANGUAGE plpgsql AS $$
DECLARE
    body CONSTANT record := outbox_receive_body(m.payload);
BEGIN
    RETURN jsonb_populate_record(NULL::outbox_incoming, to_jsonb(m) || jsonb_build_object(
        'written_at', m.headers -> 'outbox:time', 'body_hash', body.hash, 'envelope_id', body.envelope_id));
END
$$;

COMMENT ON FUNCTION outbox_compat_incoming IS
    'Internal: converts the argument of a deprecated function';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_compat_verdict(verdict outbox_verdict) RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
    RETURN CASE verdict.action
        WHEN 'drop' THEN 'duplicate'
        WHEN 'gate' THEN verdict.code || ': ' || verdict.detail END;
END
$$;

COMMENT ON FUNCTION outbox_compat_verdict IS
    'Internal: converts the result of a deprecated function';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_alias(m record, id bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM outbox_store_alias(outbox_compat_incoming(m), id);
END
$$;

COMMENT ON FUNCTION outbox_receive_alias IS
    'Deprecated: use outbox_store_alias';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_by_body(m record, hash bigint) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    message outbox_incoming := outbox_compat_incoming(m);
BEGIN
    message.body_hash := hash;
    RETURN outbox_compat_verdict(outbox_classify_by_body(message));
END
$$;

COMMENT ON FUNCTION outbox_receive_by_body IS
    'Deprecated: use outbox_classify_by_body';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_by_id(m record, body record) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    message outbox_incoming := outbox_compat_incoming(m);
BEGIN
    message.body_hash := body.hash;
    message.envelope_id := body.envelope_id;
    RETURN outbox_compat_verdict(outbox_classify_by_id(message));
END
$$;

COMMENT ON FUNCTION outbox_receive_by_id IS
    'Deprecated: use outbox_classify_by_id';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_is_behind_move(m record) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN outbox_is_behind_move(outbox_compat_incoming(m));
END
$$;

COMMENT ON FUNCTION outbox_receive_is_behind_move IS
    'Deprecated: use outbox_is_behind_move';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_kafka(m record) RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
    RETURN outbox_compat_verdict(outbox_classify_kafka(outbox_compat_incoming(m)));
END
$$;

COMMENT ON FUNCTION outbox_receive_kafka IS
    'Deprecated: use outbox_classify_kafka';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_may_precede(
    m record, later_id bigint, later_row bigint, written_by timestamptz) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN outbox_may_precede(outbox_compat_incoming(m), later_id, later_row, written_by);
END
$$;

COMMENT ON FUNCTION outbox_receive_may_precede IS
    'Deprecated: use outbox_may_precede';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_replay(m record, new_id bigint) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    message outbox_incoming := outbox_compat_incoming(m);
BEGIN
    message.id := new_id;
    RETURN outbox_compat_verdict(outbox_classify_replay(message));
END
$$;

COMMENT ON FUNCTION outbox_receive_replay IS
    'Deprecated: use outbox_classify_replay';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_verdict(m record) RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
    RETURN outbox_compat_verdict(outbox_classify(outbox_compat_incoming(m)));
END
$$;

COMMENT ON FUNCTION outbox_receive_verdict IS
    'Deprecated: use outbox_classify';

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
            -- A message without a type may have lost it on its way. Nothing could resend an external one.
            CONTINUE WHEN NOT are_external
                AND regexp_replace(event_types[place] COLLATE "C", '([.]v[0-9]+)+$', '')
                    <> ALL (subscribed || 'unknown'::text);
        END IF;
        message.source := sources[place];
        message.producer_id := producer_ids[place];
        message.outbox_id := outbox_ids[place];
        message.aggregate_type := aggregate_types[place];
        message.aggregate_id := aggregate_ids[place];
        message.event_type := event_types[place];
        message.payload := to_jsonb(bodies[place]);
        message.headers := message_headers[place] || jsonb_build_object(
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

    gated := 0;
    IF cardinality(messages) > 0 THEN
        -- All locks come first, so that the next statement sees what their holders have committed.
        PERFORM outbox_store_lock(messages, has_sourceless, has_foreign AND NOT are_external);
        -- For a single message, a verdict costs less than this shortcut.
        IF cardinality(messages) > 1 AND NOT (has_sourceless OR has_foreign) THEN
            ordinary := outbox_classify_ordinary(messages);
        END IF;
        admitted := outbox_store_admit(messages, ordinary, are_external);
    END IF;
    IF cardinality(admitted) > 0 THEN
        gated := outbox_store_insert(admitted);
    END IF;
    stored := cardinality(admitted) - gated;
    duplicates := cardinality(messages) - cardinality(admitted);
END
$$;

COMMENT ON FUNCTION outbox_store IS
    'Internal: the one way into an inbox. It drops duplicates, and stores doubtful messages as gates';

-- This function classifies the messages in arrival order, and records those that it admits. It returns
-- them as they are to be inserted. `ordinary` has the places of those that need no verdict.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_admit(
    messages outbox_incoming[], ordinary integer[], are_external boolean)
RETURNS outbox_incoming[] LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    message outbox_incoming;
    verdict outbox_verdict;
    replay outbox_verdict;
    has_taken_id boolean;
    admitted outbox_incoming[] := '{}';
    recorded integer := 0;
    unused_id bigint;
BEGIN
    FOR place IN 1 .. cardinality(messages) LOOP
        message := messages[place];
        IF place = ANY (ordinary) THEN
            verdict := ('store', NULL, NULL)::outbox_verdict;
        ELSE
            -- A verdict reads the records of earlier messages.
            IF recorded < cardinality(admitted) THEN
                recorded := recorded + outbox_store_records(admitted[recorded + 1:]);
            END IF;
            IF are_external THEN
                verdict := outbox_classify_by_id(message);
            ELSIF message.kafka IS NULL OR message.source = no_source THEN
                verdict := outbox_classify(message);
            ELSE
                verdict := outbox_classify_kafka(message);
            END IF;
            CONTINUE WHEN verdict.action = 'drop';
        END IF;

        message.id := nextval(ids);
        IF message.kafka ? 'alias' THEN
            PERFORM outbox_store_alias(message, message.id);
        END IF;
        has_taken_id := false;
        IF verdict.action = 'gate' OR message.source = no_source THEN
            has_taken_id := EXISTS (
                SELECT FROM (SELECT r.source FROM outbox_received AS r
                             WHERE r.producer_id = message.producer_id OFFSET 0) AS known
                WHERE known.source = message.source);
        END IF;
        IF has_taken_id THEN
            -- A handler may deduplicate by source and id, so two stored messages never share them. Such a
            -- message is not the one that its cause header describes.
            message.headers := message.headers || jsonb_build_object(
                'outbox:id', message.producer_id || '-conflict-' || message.id);
        ELSIF message.headers ? 'outbox-cause' THEN
            replay := outbox_classify_replay(message);
            IF replay.action = 'drop' THEN
                -- The record shows `outbox reconcile` that it arrived, and drops its next delivery.
                INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id)
                VALUES (message.id, message.outbox_id, message.source, message.producer_id,
                        message.aggregate_id);
                CONTINUE;
            ELSIF replay.action = 'gate' THEN
                verdict := replay;
            END IF;
        END IF;
        IF verdict.action = 'gate' OR message.is_escaped OR message.original IS NOT NULL
            OR message.kafka ? 'omitted'
        THEN
            message := outbox_store_gate(message, verdict);
        END IF;
        admitted := array_append(admitted, message);
    END LOOP;

    IF recorded < cardinality(admitted) THEN
        recorded := recorded + outbox_store_records(admitted[recorded + 1:]);
    END IF;
    IF recorded > 0 THEN
        -- The order guard, if installed, would replace the id that was drawn last.
        unused_id := nextval(ids);
    END IF;
    RETURN admitted;
END
$$;

COMMENT ON FUNCTION outbox_store_admit IS
    'Internal: drops duplicates, and gives each other message its id and its record';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_alias(message outbox_incoming, id bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO outbox_received_alias (message_id, source, producer_id)
    VALUES (id, message.kafka ->> 'source', message.kafka ->> 'alias')
    -- A test cleaner may have restarted the ids without emptying this table.
    ON CONFLICT (message_id) DO UPDATE SET source = excluded.source, producer_id = excluded.producer_id;
END
$$;

COMMENT ON FUNCTION outbox_store_alias IS
    'Internal: records the id header of an outbox''s message';

-- A message is a gate because of its verdict, or because its contents cannot be stored as they came. In
-- the second case, outbox_replaced keeps the original. A large message that fits is returned unchanged.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_gate(message outbox_incoming, verdict outbox_verdict)
RETURNS outbox_incoming LANGUAGE plpgsql AS $$
DECLARE
    is_too_large CONSTANT boolean := message.kafka ? 'omitted' OR message.original IS NOT NULL
        AND octet_length(message.payload::text) + octet_length(message.headers::text) > 4194304;
    reasons text := verdict.code || ': ' || verdict.detail;
BEGIN
    IF message.is_escaped THEN
        reasons := concat_ws('. ', reasons, 'EscapedContent: it has characters that this database '
            'cannot store, so they were kept as JSON escapes or Base64');
    END IF;
    IF is_too_large THEN
        message.payload := 'null';
        message.headers := jsonb_build_object(
            'outbox:body', 'invalid', 'outbox:source', message.source,
            'outbox:id', message.headers -> 'outbox:id');
        message.last_error := concat_ws('. ', format('InvalidContent: %s: replace or skip it',
            coalesce(message.kafka ->> 'omitted', 'it exceeds 4 MiB as JSON')), reasons);
    ELSE
        message.last_error := reasons || ': retry admits it, skip dismisses it';
    END IF;
    IF message.is_escaped OR is_too_large THEN
        INSERT INTO outbox_replaced (message_id, audit_id, original_payload, original_fields)
        VALUES (message.id, 0, message.original, '{}');
    END IF;
    RETURN message;
END
$$;

COMMENT ON FUNCTION outbox_store_gate IS
    'Internal: returns the message with the reasons, if any, to store it as a gate';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_insert(messages outbox_incoming[]) RETURNS integer
LANGUAGE plpgsql AS $$
DECLARE
    gates integer := 0;
BEGIN
    INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, headers,
                        last_error, status, died_at, newest_at_death)
    OVERRIDING SYSTEM VALUE
    SELECT m.id, m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers,
           m.last_error, CASE WHEN m.last_error IS NULL THEN 'pending' ELSE 'dead' END,
           CASE WHEN m.last_error IS NOT NULL THEN now() END,
           CASE WHEN m.last_error IS NOT NULL THEN 0 END
    FROM unnest(messages) AS m;
    FOR place IN 1 .. cardinality(messages) LOOP
        gates := gates + (messages[place].last_error IS NOT NULL)::integer;
    END LOOP;
    RETURN gates;
END
$$;

COMMENT ON FUNCTION outbox_store_insert IS
    'Internal: inserts admitted messages, and returns how many of them are gates';

-- The order is the lock of the receivers, the guard rows in sorted order, and the table.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_lock(
    messages outbox_incoming[], has_sourceless boolean, has_foreign boolean)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    is_locked boolean;
BEGIN
    -- An assignment costs less than PERFORM.
    is_locked := outbox_receive_lock(has_sourceless, has_foreign);
    INSERT INTO outbox_guard (aggregate_id)
    SELECT DISTINCT (unnest(messages)).aggregate_id COLLATE "C" ORDER BY 1
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    -- Any INSERT locks the table before it draws ids, and advances the ids after a restart.
    LOCK TABLE outbox IN ROW EXCLUSIVE MODE;
    IF outbox_is_other_server('outbox_server', 'outbox') THEN
        INSERT INTO outbox (aggregate_id) SELECT '' WHERE false;
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_store_lock IS
    'Internal: takes all locks that outbox_store needs for these messages';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_records(messages outbox_incoming[]) RETURNS integer
LANGUAGE plpgsql AS $$
BEGIN
    WITH traits AS (
        INSERT INTO outbox_received_traits (message_id, written_at, body_hash, type_hash, is_foreign)
        SELECT m.id, m.written_at, m.body_hash, hashtext(nullif(m.event_type, 'unknown')),
               m.outbox_id IS NULL
        FROM unnest(messages) AS m
        -- A test cleaner may have restarted the ids without emptying this table.
        ON CONFLICT (message_id) DO NOTHING
    )
    INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id, digest)
    SELECT m.id, m.outbox_id, m.source, m.producer_id, m.aggregate_id, m.digest
    FROM unnest(messages) AS m;
    RETURN cardinality(messages);
END
$$;

COMMENT ON FUNCTION outbox_store_records IS
    'Internal: writes the records by which later copies are recognized, and returns their number';

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_apply_check_predecessor, outbox_apply_check_wrapper, outbox_apply_duplicate,
        outbox_apply_reject, outbox_apply_reject_key, outbox_apply_wait, outbox_classify,
        outbox_classify_by_age, outbox_classify_by_body, outbox_classify_by_id,
        outbox_classify_by_order, outbox_classify_kafka, outbox_classify_ordinary,
        outbox_classify_replay, outbox_compat_incoming, outbox_compat_verdict,
        outbox_is_behind_move, outbox_may_precede, outbox_store_admit, outbox_store_alias,
        outbox_store_gate, outbox_store_insert, outbox_store_lock, outbox_store_records}';
    replaced CONSTANT name[] := '{
        outbox_apply, outbox_receive_alias, outbox_receive_by_body, outbox_receive_by_id,
        outbox_receive_is_behind_move, outbox_receive_kafka, outbox_receive_may_precede,
        outbox_receive_replay, outbox_receive_verdict, outbox_store}';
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

REVOKE ALL ON FUNCTION outbox_apply_check_predecessor, outbox_apply_check_wrapper,
    outbox_apply_duplicate, outbox_apply_reject, outbox_apply_reject_key, outbox_apply_wait,
    outbox_classify, outbox_classify_by_age, outbox_classify_by_body, outbox_classify_by_id,
    outbox_classify_by_order, outbox_classify_kafka, outbox_classify_ordinary,
    outbox_classify_replay, outbox_compat_incoming, outbox_compat_verdict, outbox_is_behind_move,
    outbox_may_precede, outbox_store_admit, outbox_store_alias, outbox_store_gate,
    outbox_store_insert, outbox_store_lock, outbox_store_records FROM PUBLIC;
