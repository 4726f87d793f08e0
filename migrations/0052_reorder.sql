-- Adds `outbox reorder`, which puts an inbox's late messages before their successors. It rewrites no table.

CREATE TABLE outbox_reordered (
    former_id bigint PRIMARY KEY,
    message_id bigint NOT NULL,
    key_revision integer
);
CREATE INDEX outbox_reordered_message ON outbox_reordered (message_id);
COMMENT ON TABLE outbox_reordered IS
    'The ids that each message had before `outbox reorder` moved it. Like the audit log, it is never purged';
COMMENT ON COLUMN outbox_reordered.key_revision IS
    'If not NULL, the message keeps the idempotency key of this id and revision, until it is retried or replaced';

-- Every claim for a handler reads it, whatever privileges its login was given.
GRANT SELECT ON outbox_reordered TO PUBLIC;

ALTER TABLE outbox_audit
    DROP CONSTRAINT outbox_audit_action_known,
    ADD CONSTRAINT outbox_audit_action_known CHECK (
        action IN ('retry', 'replace', 'skip', 'hold', 'unhold', 'recover', 'source', 'erase', 'resend',
                   'cancel', 'view', 'reapply', 'reschedule', 'repartition', 'acknowledge', 'add', 'remove',
                   'rename', 'unskip', 'heal', 'reorder')) NOT VALID;

DO $$
BEGIN
    EXECUTE format('ALTER TABLE outbox_reordered OWNER TO %s',
                   (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox'::regclass));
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
        coalesce((SELECT i.source FROM outbox_identity AS i WHERE i.one), outbox_apply_lost_source(key));
    suffix CONSTANT text COLLATE "C" := substr(key, length(own_source) + 2);
    wanted bigint;
    key_revision integer;
    moved_to bigint;
    aggregate text COLLATE "C";
    lock_key bigint;
    last_applied bigint;
    is_next boolean;
    message record;
    actions text[] := '{}';
    revisions text[];
    first_identity jsonb;
    applied record;
    is_earlier_statement boolean;
    callers text;
    -- An assignment costs less than PERFORM.
    setting text;
    required_types text[];
BEGIN
    IF (starts_with(key, own_source || '-') AND suffix ~ '^[0-9]{1,18}(?:-r[0-9]{1,9})?$') IS NOT TRUE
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
           EXISTS (SELECT FROM outbox_audit AS a
                   WHERE a.kind = 'message' AND a.name = wanted::text) AS is_audited,
           (SELECT p.id FROM outbox AS p
            WHERE (p.aggregate_id, p.id) > (o.aggregate_id, coalesce(last_applied, 0))
              AND (p.aggregate_id, p.id) < (o.aggregate_id, o.id)
              AND p.status IN ('pending', 'processing', 'dead')
            ORDER BY p.aggregate_id DESC, p.id DESC LIMIT 1) AS predecessor
    INTO message FROM outbox AS o WHERE o.id = wanted;
    IF NOT FOUND THEN
        PERFORM outbox_apply_reject(wanted, 'is unknown or was purged: roll back, and check that the '
            'handler uses the database of the inbox');
    ELSIF message.is_audited THEN
        actions := ARRAY(SELECT a.action FROM outbox_audit AS a
                         WHERE a.kind = 'message' AND a.name = wanted::text
                           AND a.action IN ('retry', 'replace', 'reapply')
                         -- Plain `a.id` could select a scan of the primary key.
                         ORDER BY a.id + 0);
    END IF;
    revisions := array_remove(actions, 'reapply');
    IF message.skip_reason IS NOT NULL THEN
        PERFORM outbox_apply_reject(wanted, 'was skipped by an operator: roll back');
    ELSIF cardinality(revisions) <> key_revision THEN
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
        IF message.predecessor IS NOT NULL AND required_types <> '{}' THEN
            -- A predecessor that goes elsewhere has no record.
            PERFORM outbox_apply_check_predecessor(wanted, nearest.id)
            FROM (SELECT p.id FROM outbox AS p
                  WHERE (p.aggregate_id, p.id) > (message.aggregate_id, coalesce(last_applied, 0))
                    AND (p.aggregate_id, p.id) < (message.aggregate_id, wanted)
                    AND p.status IN ('pending', 'processing', 'dead')
                    AND p.aggregate_type = ANY (required_types)
                  ORDER BY p.aggregate_id DESC, p.id DESC LIMIT 1) AS nearest;
        ELSIF message.predecessor IS NOT NULL THEN
            -- A request with a kept key may be from before the move, and must not pass the late message.
            IF moved_to IS NOT NULL OR outbox_requires_apply() THEN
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
        setting := set_config('outbox.cause', jsonb_build_object(
            'source', message.source, 'id', message.producer_id,
            'identity', jsonb_build_array(
                current_schema(),
                coalesce(first_identity,
                         jsonb_build_array(message.source, message.producer_id)),
                cardinality(actions) - key_revision),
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
CREATE OR REPLACE FUNCTION outbox_apply_moved(key_id bigint, revision integer) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    move outbox_reordered;
BEGIN
    SELECT * INTO move FROM outbox_reordered AS r WHERE r.former_id = key_id;
    IF FOUND AND move.key_revision IS DISTINCT FROM revision THEN
        PERFORM outbox_apply_reject(key_id, format(
            'was moved by an operator, and is now message %s, so this request is stale: roll back', move.message_id));
    END IF;
    RETURN move.message_id;
END
$$;

COMMENT ON FUNCTION outbox_apply_moved IS
    'Internal: the id of the message that has kept this key since `outbox reorder` moved it, or NULL';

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
        RETURN NULL;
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
        -- `outbox reorder` gives a message a new id, and its older audit entries keep the former ones.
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

-- This function puts an aggregate's late messages before their successors, and admits them (P10).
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
    -- They are moved in one statement, which has ten seconds.
    max_moved CONSTANT integer := 10000;
    arrival outbox_incoming;
    late bigint[];
    was record;
    new_id bigint;
    new_status text;
BEGIN
    IF NOT is_dry_run THEN
        -- With a receiver's locks, no new message can get an id between those that are drawn here.
        arrival.aggregate_id := aggregate;
        PERFORM outbox_store_lock(ARRAY[arrival], false, false);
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
    IF admitted = '{}' AND moved = '{}' THEN
        RETURN;
    END IF;

    -- A request can outlive its timeout. If no handler has this lock, the records that are read next are final.
    IF NOT is_dry_run AND NOT pg_try_advisory_xact_lock(outbox_apply_lock(aggregate)) THEN
        obstacle := 'open_transaction';
    ELSIF cardinality(moved) > max_moved THEN
        obstacle := 'too_many';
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
    'For `outbox reorder`: puts an aggregate''s late messages before their successors, and admits them';

-- The message stays one row, and everything that names its id moves with it. So its record still drops its
-- duplicates, its cause still recognizes replays (P11), and `outbox reconcile` of any version finds it. A new
-- table with a message's id needs a line here. Only the audit log keeps the former id.
--
-- The caller has locked the row and the aggregate's guard.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_reorder_move(old_id bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    revision CONSTANT integer := (
        SELECT count(*) FROM outbox_audit AS a
        WHERE a.kind = 'message' AND a.name = old_id::text AND a.action IN ('retry', 'replace'));
    new_id bigint;
    is_copy boolean;
    has_older_key boolean;
BEGIN
    -- With an earlier first try, `outbox verify` would take it to have overtaken the late message.
    UPDATE outbox AS o SET id = DEFAULT, first_tried_at = NULL, done_below = NULL
    WHERE o.id = old_id
    RETURNING o.id, o.headers ? 'outbox-original-id' INTO STRICT new_id, is_copy;

    UPDATE outbox_received SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_traits SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_alias SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_cause SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_cause SET original_id = new_id WHERE original_id = old_id;
    UPDATE outbox_repeat SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_replaced SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_failure SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_response SET message_id = new_id WHERE message_id = old_id;
    -- This column has no index.
    IF is_copy THEN
        UPDATE outbox_resend_item SET copy_id = new_id WHERE copy_id = old_id;
    END IF;

    -- After an earlier move, it still has the key from before that, unless it was retried since.
    UPDATE outbox_reordered AS r
    SET message_id = new_id, key_revision = CASE WHEN revision = 0 THEN r.key_revision END
    WHERE r.message_id = old_id;
    has_older_key := FOUND AND revision = 0;
    INSERT INTO outbox_reordered (former_id, message_id, key_revision)
    VALUES (old_id, new_id, CASE WHEN NOT has_older_key THEN revision END);
    RETURN new_id;
END
$$;

COMMENT ON FUNCTION outbox_reorder_move IS
    'Internal: gives an unfinished message of an inbox the next id, and returns it';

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
    -- In these two cases, a message can be late because of another source, whose ids are unrelated.
    IF 'outbox:unknown' = ANY (outbox_receive_sources(aggregate))
        OR EXISTS (SELECT FROM outbox AS o WHERE o.id = ANY (late) AND o.headers ? 'outbox:moved-to')
    THEN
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
    'Internal: why `outbox reorder` refuses an aggregate, or NULL, and the message that is the reason';

-- A late message goes directly before the first one that has its source and a higher id there. All others
-- keep the order of their arrival: nothing orders two sources, and the id of a replay, a copy or a conflicting
-- message is not its place.
--
-- The messages keep their ids for as long as those rise in the new order. The rest must move to the end.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_reorder_plan(aggregate text)
RETURNS TABLE (id bigint, place bigint, is_late boolean, is_admitted boolean, must_move boolean, was_tried boolean)
LANGUAGE sql STABLE AS $$
    WITH unfinished AS MATERIALIZED (
        SELECT o.id, sent.source, sent.outbox_id,
               o.lease_version = 0 AND o.last_error LIKE '%LateArrival:%' AS arrived_late,
               o.status = 'dead' AND o.lease_version = 0 AND o.last_error LIKE 'LateArrival:%'
                   AND o.last_error NOT LIKE '%EscapedContent:%' AS is_only_late,
               -- An earlier move has cleared first_tried_at.
               o.first_tried_at IS NOT NULL
                   OR (SELECT true FROM outbox_failure AS f WHERE f.message_id = o.id LIMIT 1) AS was_tried
        FROM outbox AS o
        LEFT JOIN LATERAL (
            SELECT r.source, r.outbox_id FROM outbox_received AS r
            WHERE r.message_id = o.id AND r.outbox_id IS NOT NULL
              AND o.headers ->> 'outbox:id' NOT LIKE '%-conflict-%'
              AND (SELECT c.original_id FROM outbox_received_cause AS c WHERE c.message_id = o.id) IS NULL
            LIMIT 1) AS sent ON true
        WHERE (o.aggregate_id, o.id) > (aggregate, 0) AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status IN ('pending', 'processing', 'dead')
    ), placed AS (
        SELECT u.*, row_number() OVER (ORDER BY u.goes_before, u.outbox_id, u.id) AS place
        FROM (SELECT u.*,
                     CASE WHEN u.outbox_id IS NULL THEN u.id
                          ELSE min(u.id) OVER (PARTITION BY u.source ORDER BY u.outbox_id DESC) END AS goes_before
              FROM unfinished AS u) AS u
    )
    SELECT p.id, p.place, p.goes_before < p.id OR p.arrived_late IS TRUE, p.is_only_late IS TRUE,
           bool_or(p.id < p.previous_id) OVER (ORDER BY p.place) IS TRUE, p.was_tried IS TRUE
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
        outbox_apply_moved, outbox_reorder, outbox_reorder_move, outbox_reorder_obstacle,
        outbox_reorder_plan}';
    replaced CONSTANT name[] := '{
        outbox_apply, outbox_delete_replaced, outbox_erase}';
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

REVOKE ALL ON FUNCTION outbox_apply_moved, outbox_reorder, outbox_reorder_move,
    outbox_reorder_obstacle, outbox_reorder_plan FROM PUBLIC;

-- The role operator can have any prefix, so its privilege on outbox_erase identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_erase'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_reorder TO %s', grantee);
    END LOOP;
END
$$;
