-- A queue whose inbox waits for predecessors gets an aggregate's run in one request. It rewrites no table.

ALTER TABLE outbox_absent ADD COLUMN is_from_run boolean NOT NULL DEFAULT false;
COMMENT ON COLUMN outbox_absent.is_from_run IS 'It shared a request with the message that has named it';

CREATE TABLE outbox_queue_reader (
    queue text COLLATE "C" NOT NULL,
    inbox text COLLATE "C" NOT NULL,
    address text COLLATE "C",
    obstacle text COLLATE "C" CONSTRAINT outbox_queue_reader_obstacle_known
        CHECK (obstacle IN ('no_inbox', 'old_schema', 'not_reading')),
    checked_at timestamptz NOT NULL,
    waits_since timestamptz,
    waits_until timestamptz,
    PRIMARY KEY (queue, inbox)
);
COMMENT ON TABLE outbox_queue_reader IS 'What a scheduled reconciliation has last seen of the inbox behind an SQS queue';
COMMENT ON COLUMN outbox_queue_reader.obstacle IS 'Why the inbox did not count as waiting for predecessors';
COMMENT ON COLUMN outbox_queue_reader.waits_until IS 'Five minutes after it was last seen to wait';

CREATE TABLE outbox_skip_notice (message_id bigint PRIMARY KEY);
COMMENT ON TABLE outbox_skip_notice IS 'The skipped messages for which an inbox may still wait';

-- A trigger needs its function, whose body follows below.
CREATE FUNCTION outbox_note_skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
REVOKE ALL ON FUNCTION outbox_note_skip FROM PUBLIC;
CREATE TRIGGER outbox_note_skip AFTER INSERT ON outbox_audit
    FOR EACH ROW WHEN (NEW.kind = 'message' AND NEW.action = 'skip') EXECUTE FUNCTION outbox_note_skip();

-- Whoever retries or verifies a message reads this.
GRANT SELECT ON outbox_queue_reader TO PUBLIC;

DO $$
DECLARE
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    dispatcher regrole;
    reader regrole;
BEGIN
    EXECUTE format('ALTER TABLE outbox_queue_reader OWNER TO %s', owner);
    EXECUTE format('ALTER TABLE outbox_skip_notice OWNER TO %s', owner);
    EXECUTE format('ALTER FUNCTION outbox_note_skip OWNER TO %s', owner);

    -- The role dispatcher can have any prefix, so its privilege on outbox_raise_horizon identifies it.
    FOR dispatcher IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_raise_horizon'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT INSERT, UPDATE ON outbox_queue_reader TO %s', dispatcher);
        EXECUTE format('GRANT SELECT, DELETE ON outbox_skip_notice TO %s', dispatcher);
    END LOOP;

    -- `outbox status` reads both tables.
    FOR reader IN
        SELECT g.grantee FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS g
        WHERE c.oid = 'outbox_wait'::regclass AND g.privilege_type = 'SELECT' AND g.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT SELECT ON outbox_skip_notice TO %s', reader);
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
        coalesce((SELECT i.source FROM outbox_identity AS i), outbox_apply_lost_source(key));
    suffix CONSTANT text COLLATE "C" := substr(key, length(own_source) + 2);
    wanted bigint;
    key_revision integer;
    moved_to bigint;
    aggregate text COLLATE "C";
    lock_key bigint;
    last_applied bigint;
    is_next boolean;
    predecessor bigint;
    message record;
    first_identity jsonb;
    applied record;
    is_earlier_statement boolean;
    callers text;
    -- An assignment costs less than PERFORM.
    setting text;
    required_types text[];
BEGIN
    -- A pattern with counted repetitions would take a tenth of this function's time.
    IF (starts_with(key, own_source || '-') AND suffix ~ '^[0-9]+(?:-r[0-9]+)?$'
        AND length(split_part(suffix, '-r', 1)) <= 18 AND length(split_part(suffix, '-r', 2)) <= 9) IS NOT TRUE
    THEN
        PERFORM outbox_apply_reject_key(key, own_source);
    END IF;
    wanted := split_part(suffix, '-r', 1);
    key_revision := '0' || split_part(suffix, '-r', 2);

    SELECT o.aggregate_id,
           (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = o.aggregate_id)
    INTO aggregate, last_applied FROM outbox AS o WHERE o.id = wanted;
    IF NOT FOUND THEN
        moved_to := outbox_apply_moved(wanted, key_revision);
        IF moved_to IS NOT NULL THEN
            -- The kept key stands for the first revision under the new id.
            wanted := moved_to;
            key_revision := 0;
            SELECT o.aggregate_id,
                   (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = o.aggregate_id)
            INTO aggregate, last_applied FROM outbox AS o WHERE o.id = wanted;
        END IF;
    END IF;
    lock_key := outbox_apply_lock(aggregate);
    IF NOT pg_try_advisory_xact_lock(lock_key) THEN
        PERFORM outbox_apply_wait(wanted, lock_key);
    END IF;
    -- If another handler has committed since a REPEATABLE READ snapshot, this is a serialization
    -- failure.
    INSERT INTO outbox_applied_last AS l (aggregate_id, message_id)
    SELECT aggregate, wanted WHERE aggregate IS NOT NULL
    ON CONFLICT (aggregate_id) DO UPDATE SET message_id = excluded.message_id
    WHERE l.message_id < excluded.message_id;
    is_next := FOUND;

    SELECT o.aggregate_id, o.aggregate_type, o.skip_reason, o.headers ->> 'outbox-cause' AS cause_header,
           o.headers ->> 'outbox:source' AS source, o.headers ->> 'outbox:id' AS producer_id,
           CASE o.status WHEN 'processing' THEN o.lease_version ELSE 0 END AS lease_version,
           CASE WHEN o.key_id IS NULL THEN o.revision ELSE 0 END AS revision, o.reapplications,
           EXISTS (SELECT FROM outbox_call AS c WHERE c.message_id = wanted) AS has_call
    INTO message FROM outbox AS o WHERE o.id = wanted;
    IF NOT FOUND THEN
        PERFORM outbox_apply_reject(wanted, 'is unknown or was purged: roll back, and check that the '
            'handler uses the database of the inbox');
    ELSIF message.skip_reason IS NOT NULL THEN
        PERFORM outbox_apply_reject(wanted, 'was skipped by an operator: roll back');
    ELSIF message.revision <> key_revision THEN
        PERFORM outbox_apply_reject(wanted, 'was retried or replaced by an operator, so this request is '
            'stale: roll back');
    END IF;

    -- Only a received message has a source. Any other is in an outbox.
    IF message.source IS NULL THEN
        required_types := outbox_required_types();
        IF message.aggregate_type = ANY (required_types) THEN
            message.source := own_source;
            message.producer_id := wanted;
            first_identity := outbox_own_identity(wanted, message.cause_header);
            is_next := is_next OR outbox_apply_admits_late(wanted);
        END IF;
    ELSE
        SELECT jsonb_build_array(c.sender, c.key, c.place) INTO first_identity
        FROM outbox_received_cause AS c WHERE c.message_id = wanted AND c.original_id IS NULL;
    END IF;

    -- In the usual case, the message is later than all that its aggregate has applied.
    IF is_next THEN
        -- In an outbox, a predecessor that goes elsewhere has no record.
        SELECT p.id INTO predecessor FROM outbox AS p
        WHERE (p.aggregate_id, p.id) > (message.aggregate_id, coalesce(last_applied, 0))
          AND (p.aggregate_id, p.id) < (message.aggregate_id, wanted)
          AND p.status IN ('pending', 'processing', 'dead')
          AND (required_types <> '{}' AND p.aggregate_type <> ALL (required_types)) IS NOT TRUE
        ORDER BY p.aggregate_id DESC, p.id DESC LIMIT 1;
        IF FOUND THEN
            -- A request with a kept key may be from before the move, and must not pass the late message.
            IF required_types <> '{}' OR moved_to IS NOT NULL OR outbox_requires_apply() THEN
                PERFORM outbox_apply_check_predecessor(wanted, predecessor);
            END IF;
        END IF;
        IF message.has_call THEN
            PERFORM outbox_apply_call(wanted, message.lease_version);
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
        setting := set_config('outbox.cause', jsonb_build_object(
            'source', message.source, 'id', message.producer_id,
            'identity', jsonb_build_array(
                current_schema(),
                coalesce(first_identity,
                         jsonb_build_array(message.source, message.producer_id)),
                message.reapplications),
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
    RETURN outbox_apply_duplicate(wanted, applied.revision, ARRAY(
        SELECT a.action FROM outbox_audit AS a
        WHERE message.revision > 0 AND a.kind = 'message' AND a.name = wanted::text AND a.action IN ('retry', 'replace')
        -- Plain `a.id` could select a scan of the primary key.
        ORDER BY a.id + 0));
END
$$;

COMMENT ON FUNCTION outbox_apply IS
    'Call it first in the transaction of a handler. True: apply the message. False: applied before';

-- An aggregate has at most one wait. It is an ordinary gate, so that every dispatcher respects it, and whatever
-- arrives later is behind it. A message that is a gate already keeps its own reason.
--
-- A wait that has begun moves forward if a successor of `missing_id` stands before its gate. One batch can both lack
-- a message and bring an earlier one late, and a redrive can reveal an earlier hole.
--
-- Nothing happens if no untried message follows `missing_id`. The caller holds the aggregate's guard.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_begin_wait(aggregate text, sender text, missing_id bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    last_tried bigint;
    gate_id bigint;
    former_gate_id bigint;
    former_outbox_id bigint;
BEGIN
    SELECT w.message_id,
           (SELECT r.outbox_id FROM outbox_received AS r WHERE r.message_id = w.message_id AND r.source = sender)
    INTO former_gate_id, former_outbox_id FROM outbox_wait AS w WHERE w.aggregate_id = aggregate;

    -- No untried message before a gate follows it at its producer. So this reads nothing of a long wait.
    IF FOUND AND NOT EXISTS (
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = aggregate AND r.source = sender AND r.outbox_id > missing_id
          AND r.outbox_id < coalesce(former_outbox_id, 9223372036854775807) AND r.message_id + 0 < former_gate_id)
    THEN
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
        IF NOT FOUND OR gate_id >= former_gate_id THEN
            RETURN;
        END IF;

        PERFORM FROM outbox AS o WHERE o.id = gate_id FOR UPDATE;
        EXIT WHEN outbox_is_untried(gate_id);
    END LOOP;

    UPDATE outbox AS o
    SET status = 'dead', parked = false, died_at = now(), newest_at_death = 0, error_code = 'MissingPredecessor',
        last_error = 'MissingPredecessor: it waits for an earlier message of its aggregate'
    WHERE o.id = gate_id AND o.died_at IS NULL;
    INSERT INTO outbox_wait (aggregate_id, message_id) VALUES (aggregate, gate_id)
    ON CONFLICT (aggregate_id) DO UPDATE SET message_id = excluded.message_id;

    IF former_gate_id IS NOT NULL THEN
        UPDATE outbox AS o SET status = 'pending', died_at = NULL, last_error = NULL, error_code = NULL
        WHERE o.id = former_gate_id AND o.error_code = 'MissingPredecessor';
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_begin_wait IS
    'Internal: makes a gate of the first untried message that comes after this one of its producer';

-- An inbox applies no message whose predecessor it lacks (P10). This function runs after a batch is stored,
-- under the guards of its aggregates. It notes what they lack, and starts their waits.
--
-- A message's `link` is the name of its queue, followed by its attribute outbox-link. So its fields are:
--   1 the queue      2 SOURCE-ID      3 `queue`, `topic`, `run` or `skip`      4 the time of its creation, or `-`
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
                    AND r.stream = CASE WHEN split_part(m.link, ' ', 3) <> 'topic' THEN ''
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
           CASE WHEN split_part(m.link, ' ', 3) <> 'topic' THEN ''
                ELSE outbox_stream(m.source, m.aggregate_type, m.event_type) END
    FROM unnest(messages) AS m
    WHERE split_part(m.link, ' ', 3) <> 'topic' OR m.link IS NOT NULL AND m.payload IS NOT NULL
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
            INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state, event_type, is_from_topic, is_from_run)
            VALUES (message.aggregate_id, message.source, split_part(message.link, ' ', 5)::bigint, 'awaited',
                    outbox_percent_decode(nullif(split_part(message.link, ' ', 8), '')),
                    split_part(message.link, ' ', 3) = 'topic', split_part(message.link, ' ', 3) = 'run');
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
    -- The two shared a request, so the producer relies on this wait, whatever the inbox's setting.
    is_from_run CONSTANT boolean := link[3] = 'run';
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
    IF FOUND OR NOT is_from_run AND EXISTS (SELECT FROM outbox_identity AS i WHERE NOT i.waits_for_predecessors) THEN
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
    ELSIF is_from_run THEN
        RETURN true;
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

-- A skipped message that was tried may have successors in its queue, whose inbox waits for it. This trigger
-- function lists it for a notice, whichever program audits the skip.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_note_skip() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    IF NEW.name ~ '^[0-9]{1,18}$' AND EXISTS (SELECT FROM outbox_queue_reader AS r WHERE r.waits_since IS NOT NULL) THEN
        INSERT INTO outbox_skip_notice (message_id)
        SELECT o.id FROM outbox AS o WHERE o.id = NEW.name::bigint AND o.ordered AND o.first_tried_at IS NOT NULL
        ON CONFLICT DO NOTHING;
    END IF;
    RETURN NULL;
END
$$;

-- The inbox's dispatchers then end the open waits, through outbox_place_next. Those within a run remain.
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
    DELETE FROM outbox_absent AS a WHERE a.state = 'awaited' AND NOT a.is_from_run;
END
$$;

COMMENT ON FUNCTION outbox_set_waiting IS
    'For `outbox migrate`: whether this inbox waits for missing predecessors';

-- With `"status": "pending"` among its changes, a replacement accepts a pending message.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_repair(
    gate_id bigint, gate_version bigint, changes jsonb, operator_name text, why text,
    is_dry_run boolean, OUT repaired bigint[], OUT problem text)
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    gate outbox;
    was outbox;
    fixed outbox;
    result record;
    target text := changes ->> 'aggregate_id';
    expected_status CONSTANT text :=
        CASE changes ->> 'status' WHEN 'pending' THEN 'pending' ELSE 'dead' END;
    next_id bigint;
    entry bigint;
    time_error text;
    time_code text;
BEGIN
    repaired := '{}';
    IF NOT is_dry_run THEN
        IF length(target) <= 128 THEN
            PERFORM outbox_guard_in_time(target);
        END IF;
        PERFORM FROM outbox AS o WHERE o.id = gate_id FOR UPDATE;
    END IF;
    SELECT * INTO gate FROM outbox AS o WHERE o.id = gate_id;
    IF (gate.status, gate.lease_version) IS DISTINCT FROM (expected_status, gate_version) THEN
        RETURN;
    END IF;
    result := outbox_repaired(gate, changes);
    target := nullif((result.stored).aggregate_id, gate.aggregate_id);
    IF target IS NOT NULL THEN
        -- Read before the check below, so that a message committed in between does not move.
        repaired := ARRAY(
            SELECT o.id FROM outbox AS o
            WHERE (o.aggregate_id, o.id) > (gate.aggregate_id, gate.id)
              AND (o.aggregate_id, o.id) <= (gate.aggregate_id, 9223372036854775807)
              AND o.status IN ('pending', 'processing', 'dead')
            ORDER BY o.aggregate_id, o.id);
        problem := outbox_move_refusal(gate, target);
    END IF;
    IF problem IS NULL AND (target IS NOT NULL OR (result.stored).aggregate_type <> gate.aggregate_type) THEN
        SELECT format('the later message %s was sent already, and its inbox would wait for this one in vain: keep '
                      'the aggregate id and type, or skip it and enqueue a new message', later.id)
        INTO problem
        FROM (SELECT o.id, o.skip_reason FROM outbox AS o
              WHERE (o.aggregate_id, o.id) > (gate.aggregate_id, gate.id)
                AND (o.aggregate_id, o.id) <= (gate.aggregate_id, 9223372036854775807) AND o.status LIKE 'done'
              ORDER BY o.aggregate_id, o.id OFFSET 0) AS later
        WHERE later.skip_reason IS NULL
        LIMIT 1;
    END IF;
    problem := coalesce(result.problem, problem);
    repaired := CASE WHEN problem IS NULL THEN gate_id || repaired ELSE '{}' END;
    IF is_dry_run THEN
        RETURN;
    END IF;

    FOREACH next_id IN ARRAY repaired LOOP
        SELECT * INTO was FROM outbox AS o WHERE o.id = next_id FOR UPDATE;
        CONTINUE WHEN NOT FOUND OR was.status = 'done';
        IF was.id <> gate_id THEN
            result := outbox_repaired(was, jsonb_build_object('aggregate_id', target));
            -- An infinite delay may mean "never", which needs its own decision.
            time_code := CASE WHEN was.lease_version = 0 AND 'InvalidTime' = ANY (string_to_array(was.error_code, ','))
                              THEN 'InvalidTime' END;
            time_error := time_code || coalesce(substring(was.last_error FROM 'InvalidTime(: .*)'), '');
        END IF;
        IF result.problem IS NULL THEN
            fixed := result.stored;
            UPDATE outbox AS o
            SET aggregate_type = fixed.aggregate_type, aggregate_id = fixed.aggregate_id,
                event_type = fixed.event_type, payload = fixed.payload, headers = fixed.headers,
                ordered = fixed.ordered, parked = false, attempts = 0, expired_leases = 0, crashes = 0,
                -- A backoff ends, but not a producer's delay.
                available_at = CASE WHEN o.status = 'pending' AND o.last_error IS NOT NULL THEN now()
                                    ELSE greatest(o.available_at, now()) END,
                -- As after a retry, the last failure stays visible.
                last_error = CASE WHEN o.lease_version = 0 THEN time_error ELSE o.last_error END,
                error_code = CASE WHEN o.lease_version = 0 THEN time_code ELSE o.error_code END,
                status = CASE WHEN time_error IS NULL THEN 'pending' ELSE o.status END,
                died_at = CASE WHEN time_error IS NOT NULL THEN o.died_at END
            WHERE o.id = was.id
            RETURNING * INTO fixed;
        ELSE
            UPDATE outbox AS o
            SET aggregate_id = target, parked = false,
                last_error = CASE WHEN o.headers ->> 'outbox:body' = 'invalid'
                                  THEN concat_ws('. ', 'InvalidContent: ' || result.problem, time_error)
                                  ELSE o.last_error END
            WHERE o.id = was.id
            RETURNING * INTO fixed;
        END IF;
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'replace', 'message', was.id::text, fixed.aggregate_id, why,
                jsonb_build_object(
                    'status', was.status, 'attempts', was.attempts, 'last_error', was.last_error,
                    'error_code', was.error_code, 'died_at', was.died_at, 'size_bytes', was.size_bytes,
                    'aggregate_type', was.aggregate_type, 'aggregate_id', was.aggregate_id,
                    'event_type', was.event_type),
                jsonb_build_object(
                    'status', fixed.status, 'attempts', fixed.attempts, 'size_bytes', fixed.size_bytes,
                    'aggregate_type', fixed.aggregate_type, 'aggregate_id', fixed.aggregate_id,
                    'event_type', fixed.event_type))
        RETURNING id INTO entry;
        IF was.id = gate_id AND coalesce(was.headers ->> 'outbox:body', 'text') = 'text' THEN
            INSERT INTO outbox_replaced (message_id, audit_id, payload, headers)
            VALUES (was.id, entry, was.payload, was.headers);
        END IF;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_repair IS
    'For `outbox replace`: changes a dead message, if the result can be sent and keeps the order';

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
        IF link ~ '^[!-~]+-[0-9]+ (?:queue|topic|run|skip) [!-~]+(?: [1-9][0-9]* [0-9]+(?: [!-~]+)*)?$'
            AND length(link) <= 1024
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

-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_resend_obstacle(message_id bigint, as_copy boolean) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    m outbox;
BEGIN
    SELECT * INTO m FROM outbox AS o WHERE o.id = message_id;
    IF NOT FOUND THEN
        RETURN 'purged';
    ELSIF m.headers ->> 'outbox:body' = 'erased' THEN
        RETURN 'erased';
    ELSIF m.status <> 'done' OR m.skip_reason IS NOT NULL THEN
        RETURN 'unsendable';
    ELSIF NOT as_copy THEN
        -- It has overtaken that one in its run, and its new link would not name it (P10).
        PERFORM FROM outbox AS o
        WHERE (o.aggregate_id, o.id) > (m.aggregate_id, 0) AND (o.aggregate_id, o.id) < (m.aggregate_id, m.id)
          AND o.status IN ('pending', 'processing', 'dead')
        ORDER BY o.aggregate_id, o.id LIMIT 1;
        RETURN CASE WHEN FOUND THEN 'unsendable' END;
    END IF;

    RETURN CASE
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

-- This trigger function deletes what belongs to a deleted message.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_delete_dependents() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM outbox_replaced WHERE true;
        DELETE FROM outbox_failure WHERE true;
        DELETE FROM outbox_failure_text WHERE true;
        DELETE FROM outbox_call WHERE true;
        DELETE FROM outbox_cause WHERE true;
        DELETE FROM outbox_repeat WHERE true;
        DELETE FROM outbox_unhandled WHERE true;
        DELETE FROM outbox_reordered WHERE true;
        DELETE FROM outbox_wait WHERE true;
        DELETE FROM outbox_skip_notice WHERE true;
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
    IF EXISTS (SELECT FROM outbox_failure_text) THEN
        DELETE FROM outbox_failure_text AS t WHERE t.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_call) THEN
        DELETE FROM outbox_call AS c WHERE c.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_skip_notice) THEN
        DELETE FROM outbox_skip_notice AS n WHERE n.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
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

-- Execute: dispatcher, operator, reader, housekeeper
CREATE OR REPLACE FUNCTION outbox_unapplied(ids bigint[]) RETURNS bigint[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF (SELECT max(a.message_id) FROM outbox_applied AS a) IS NULL THEN
        RETURN NULL;
    ELSIF outbox_required_types() <> '{}' THEN
        -- See outbox_effects. This spares it every message that went to another destination.
        RETURN '{}';
    END IF;
    RETURN ARRAY(
        SELECT e.message_id
        -- Nearly all have a record and no response. Leaving them out here is several times faster.
        FROM outbox_effects(ARRAY(
            SELECT m.id
            FROM (SELECT unnest(ids)
                  EXCEPT SELECT a.message_id FROM outbox_applied AS a WHERE a.message_id = ANY (ids)
                  UNION SELECT s.message_id FROM outbox_response AS s WHERE s.message_id = ANY (ids)) AS m (id)
            ORDER BY array_position(ids, m.id)
        )) AS e
        WHERE e.effect IN ('unapplied', 'refused')
          AND (SELECT o.status FROM outbox AS o WHERE o.id = e.message_id) = 'done');
END
$$;

COMMENT ON FUNCTION outbox_unapplied IS
    'Those of the ids that are done, although response and record disagree. NULL if no handler records';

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
    created CONSTANT name[] := '{}';
    replaced CONSTANT name[] := '{
        outbox_apply, outbox_begin_wait, outbox_delete_dependents, outbox_follow_links,
        outbox_lacks_predecessor, outbox_note_skip, outbox_receive_parse, outbox_repair,
        outbox_resend_obstacle, outbox_set_waiting, outbox_store, outbox_unapplied}';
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
