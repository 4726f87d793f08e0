-- Keeps the result of a call to a provider, and the time since which the provider may know its idempotency key.
-- It rewrites no table.

CREATE TABLE outbox_call (
    message_id bigint PRIMARY KEY,
    called_at timestamptz,
    noted_at timestamptz NOT NULL,
    noted_tries bigint NOT NULL,
    lease_version bigint NOT NULL,
    is_key_expired boolean NOT NULL DEFAULT false,
    answered_at timestamptz,
    result text,
    is_supplied boolean NOT NULL DEFAULT false,
    CONSTRAINT outbox_call_result_has_time CHECK ((result IS NULL) = (answered_at IS NULL))
);
COMMENT ON TABLE outbox_call IS
    'What is known of a message''s calls to a provider. A message that succeeds in its first try has no row';
COMMENT ON COLUMN outbox_call.called_at IS
    'When the first call began that may have reached the provider. NULL if none of the noted tries can have';
COMMENT ON COLUMN outbox_call.noted_tries IS
    'How many failed tries called_at accounts for. Any further one may have called, and began after noted_at';
COMMENT ON COLUMN outbox_call.is_supplied IS
    'An operator has supplied the result, and so may correct it. One that a call has returned is never overwritten';
COMMENT ON COLUMN outbox_call.lease_version IS
    'The last lease whose holder has read this row';

CREATE TABLE outbox_remote_type (
    aggregate_type text NOT NULL,
    event_type text NOT NULL,
    PRIMARY KEY (aggregate_type, event_type)
);
COMMENT ON TABLE outbox_remote_type IS
    'The event types for which a service has ever had a function that calls a provider';

CREATE TABLE outbox_restore (
    noted_at timestamptz PRIMARY KEY DEFAULT clock_timestamp(),
    backup_time timestamptz,
    arrives_until timestamptz NOT NULL
);
COMMENT ON TABLE outbox_restore IS
    'Each time that this database has lost commits, and with them the traces of calls to a provider';
COMMENT ON COLUMN outbox_restore.arrives_until IS
    'A message that is stored after this time is no lost one that has come back';

CREATE SEQUENCE outbox_server_since;
COMMENT ON SEQUENCE outbox_server_since IS
    'When outbox_server_key() was last seen to change, in microseconds since 1970';

ALTER TABLE outbox_audit
    DROP CONSTRAINT outbox_audit_action_known,
    ADD CONSTRAINT outbox_audit_action_known CHECK (
        action IN ('retry', 'replace', 'skip', 'hold', 'unhold', 'recover', 'source', 'erase', 'resend',
                   'cancel', 'view', 'reapply', 'reschedule', 'repartition', 'acknowledge', 'add', 'remove',
                   'rename', 'unskip', 'heal', 'reorder', 'abandon', 'not-executed', 'supply-result',
                   'keep-result', 'discard-result')) NOT VALID;

DO $$
DECLARE
    name text;
    reader regrole;
BEGIN
    FOREACH name IN ARRAY ARRAY['outbox_call', 'outbox_remote_type', 'outbox_restore', 'outbox_server_since'] LOOP
        EXECUTE format('ALTER TABLE %I OWNER TO %s', name,
                       (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox'::regclass));
    END LOOP;

    -- Roles can have any prefix. Those that see a message's failures may also see whether it has called.
    FOR reader IN
        SELECT DISTINCT acl.grantee::regrole
        FROM pg_class AS c, aclexplode(c.relacl) AS acl
        WHERE c.oid = 'outbox_failure'::regclass AND acl.privilege_type = 'SELECT'
          AND acl.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT SELECT ON outbox_remote_type, outbox_restore TO %s', reader);
        EXECUTE format('GRANT SELECT (message_id, called_at, is_key_expired, answered_at, is_supplied) '
                       'ON outbox_call TO %s', reader);
    END LOOP;

    -- A result is for those who may read a replaced payload.
    FOR reader IN
        SELECT DISTINCT acl.grantee::regrole
        FROM pg_class AS c, aclexplode(c.relacl) AS acl
        WHERE c.oid = 'outbox_replaced'::regclass AND acl.privilege_type = 'SELECT'
          AND acl.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT SELECT (result) ON outbox_call TO %s', reader);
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
           EXISTS (SELECT FROM outbox_call AS c WHERE c.message_id = wanted) AS has_call,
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

-- Only a lease whose holder has read a stored result may apply its message. Any other function would call the
-- provider again. The row returns if the handler rolls back.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_call(wanted bigint, version bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    is_unread boolean;
BEGIN
    DELETE FROM outbox_call AS c WHERE c.message_id = wanted
    RETURNING c.answered_at IS NOT NULL AND c.lease_version <> version INTO is_unread;
    IF is_unread THEN
        PERFORM outbox_apply_reject(wanted, 'has the result of a call to a provider, which this handler would '
            'repeat: handle it with on_remote of version 0.10.0 or later, or skip it');
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_apply_call IS
    'Internal: deletes what is known of the calls of a message that is being applied';

-- A key whose lifetime is NULL never expires. Zero rows: the lease is lost.
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_begin_call(wanted bigint, version bigint, was_tried boolean, key_lifetime interval)
RETURNS TABLE (result text, called_at timestamptz, is_key_expired boolean)
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off SET lock_timeout = '1s' AS $$
BEGIN
    IF outbox_lock_call(wanted, version, was_tried) THEN
        RETURN QUERY
            UPDATE outbox_call AS c
            SET is_key_expired = (c.result IS NULL AND clock_timestamp() - c.called_at > key_lifetime) IS TRUE
            WHERE c.message_id = wanted
            RETURNING c.result, c.called_at, c.is_key_expired;
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_begin_call IS
    'Before a message''s call is repeated: returns its stored result, and whether its idempotency key has expired';

-- `backup_time` is NULL if it is unknown. The lost messages come back within `duration`, unless outbox_end_restore
-- says so sooner.
--
-- Execute: operator, receiver
CREATE OR REPLACE FUNCTION outbox_begin_restore(backup_time timestamptz, duration interval) RETURNS timestamptz
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    began_at CONSTANT timestamptz := clock_timestamp();
BEGIN
    INSERT INTO outbox_restore (noted_at, backup_time, arrives_until)
    VALUES (began_at, outbox_begin_restore.backup_time, began_at + duration);
    RETURN began_at;
END
$$;

COMMENT ON FUNCTION outbox_begin_restore IS
    'Notes that commits were lost, so that an unfinished or returning message counts as called. Returns the time';

-- Every try may have reached the provider, unless outbox_call notes that it has not. So a kill needs no trace, and
-- neither does a try by a function that knows nothing of that table.
--
-- `was_tried` says whether the message had a first try before its present lease.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_called_at(wanted bigint, was_tried boolean) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
DECLARE
    message record;
    noted outbox_call;
    called_at timestamptz;
BEGIN
    SELECT o.created_at, o.first_tried_at,
           CASE WHEN o.headers ? 'outbox:source' THEN (o.headers ->> 'outbox:time')::timestamptz
                ELSE greatest(o.created_at, o.scheduled_at) END AS enqueued_at
    INTO message FROM outbox AS o WHERE o.id = wanted;

    SELECT * INTO noted FROM outbox_call AS c WHERE c.message_id = wanted;
    IF NOT FOUND THEN
        called_at := least(
            CASE WHEN was_tried THEN message.first_tried_at END,
            (SELECT f.failed_at FROM outbox_failure AS f WHERE (f.message_id, f.number) = (wanted, 1)));
    ELSIF outbox_failed_tries(wanted) > noted.noted_tries THEN
        called_at := coalesce(noted.called_at, noted.noted_at);
    ELSE
        called_at := noted.called_at;
    END IF;

    -- Lost commits may have held a try. It began after the backup, and after the message was enqueued.
    RETURN coalesce(called_at, (
        SELECT min(greatest(r.backup_time, message.enqueued_at))
        FROM outbox_restore AS r
        WHERE message.enqueued_at < r.noted_at AND message.created_at <= r.arrives_until
          AND r.noted_at > coalesce(noted.noted_at, '-infinity')));
END
$$;

COMMENT ON FUNCTION outbox_called_at IS
    'Internal: when the first call of a message began that may have reached its provider, or NULL';

-- The retry or replacement of these messages follows in the same transaction. `decision` is the action of the audit
-- log. A message that has another status or lease version by now is left alone, as it is there.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_decide_call(
    ids bigint[], lease_versions bigint[], expected_status text, decision text, answer text,
    operator_name text, why text)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
    seen record;
    message record;
    was outbox_call;
BEGIN
    FOR seen IN SELECT * FROM unnest(ids, lease_versions) AS s (id, lease_version) ORDER BY s.id LOOP
        SELECT o.aggregate_id, o.status, o.attempts, o.lease_version INTO message
        FROM outbox AS o WHERE o.id = seen.id FOR UPDATE;
        CONTINUE WHEN (message.status, message.lease_version) IS DISTINCT FROM (expected_status, seen.lease_version);

        PERFORM outbox_note_tries(seen.id, true);
        SELECT * INTO STRICT was FROM outbox_call AS c WHERE c.message_id = seen.id;

        IF decision IN ('not-executed', 'supply-result') AND was.answered_at IS NOT NULL AND NOT was.is_supplied THEN
            RAISE EXCEPTION 'the call of message % has returned its result: retry it without further options', seen.id
                USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;

        CASE decision
        WHEN 'not-executed' THEN
            UPDATE outbox_call AS c
            SET called_at = NULL, is_key_expired = false, result = NULL, answered_at = NULL, is_supplied = false
            WHERE c.message_id = seen.id;
        WHEN 'supply-result' THEN
            UPDATE outbox_call AS c SET result = answer, answered_at = now(), is_supplied = true, is_key_expired = false
            WHERE c.message_id = seen.id;
        WHEN 'discard-result' THEN
            CONTINUE WHEN was.answered_at IS NULL;
            UPDATE outbox_call AS c
            SET called_at = least(c.called_at, c.answered_at), result = NULL, answered_at = NULL, is_supplied = false
            WHERE c.message_id = seen.id;
        WHEN 'keep-result' THEN
            CONTINUE WHEN was.answered_at IS NULL;
        END CASE;

        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, decision, 'message', seen.id::text, message.aggregate_id, why,
                jsonb_strip_nulls(jsonb_build_object(
                    'status', message.status, 'attempts', message.attempts,
                    'called_at', was.called_at, 'answered_at', was.answered_at)),
                jsonb_build_object('status', message.status));
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_decide_call IS
    'For `outbox retry` and `replace`: records what an operator has decided about the messages'' calls';

-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_declare_remote_types(aggregate_types text[], event_types text[]) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    INSERT INTO outbox_remote_type (aggregate_type, event_type)
    SELECT * FROM unnest(aggregate_types, event_types) ORDER BY 1, 2
    ON CONFLICT DO NOTHING;
END
$$;

COMMENT ON FUNCTION outbox_declare_remote_types IS
    'At the start of a service: records the event types whose functions call a provider';

-- `ending` is one of these:
--
-- answered      the call has returned `answer`, and the second step has failed
-- not_executed  this try cannot have had an effect at the provider
-- recorded      an earlier try has applied the message
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_end_call(wanted bigint, version bigint, was_tried boolean, ending text, answer text)
RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off SET lock_timeout = '1s' AS $$
BEGIN
    IF NOT outbox_lock_call(wanted, version, was_tried) THEN
        RETURN false;
    END IF;

    CASE ending
    WHEN 'answered' THEN
        UPDATE outbox_call AS c SET result = answer, answered_at = now() WHERE c.message_id = wanted;
    WHEN 'not_executed' THEN
        UPDATE outbox_call AS c SET noted_at = clock_timestamp(), noted_tries = outbox_failed_tries(wanted) + 1
        WHERE c.message_id = wanted;
    WHEN 'recorded' THEN
        DELETE FROM outbox_call AS c WHERE c.message_id = wanted;
    END CASE;
    RETURN FOUND;
END
$$;

COMMENT ON FUNCTION outbox_end_call IS
    'Notes what a try has shown about a message''s call. False if the lease is lost';

-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_end_restore(since timestamptz) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    UPDATE outbox_restore AS r SET arrives_until = clock_timestamp()
    WHERE r.noted_at >= since AND r.arrives_until > clock_timestamp();
END
$$;

COMMENT ON FUNCTION outbox_end_restore IS
    'Notes that the messages of the restores since this time have all come back';

-- A try counts whatever has ended it: an error, a deferral, an outage or an expired lease. A claim that is
-- released unsent is no try.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_failed_tries(wanted bigint) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce(
        (SELECT f.number FROM outbox_failure AS f WHERE f.message_id = wanted ORDER BY f.number DESC LIMIT 1), 0);
END
$$;

COMMENT ON FUNCTION outbox_failed_tries IS
    'Internal: how many tries of a message have ended without success';

-- The caller's commit is asynchronous. If a crash loses it, the try counts as a call, which is the safe side. The
-- message's verdict follows, and commits synchronously.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_lock_call(wanted bigint, version bigint, was_tried boolean) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    message record;
BEGIN
    SELECT o.status, o.lease_version INTO message FROM outbox AS o WHERE o.id = wanted FOR KEY SHARE;
    IF (message.status, message.lease_version) IS DISTINCT FROM ('processing', version) THEN
        RETURN false;
    END IF;

    PERFORM set_config('synchronous_commit', 'off', true);
    PERFORM FROM outbox_call AS c WHERE c.message_id = wanted AND c.lease_version = version FOR UPDATE;
    IF NOT FOUND THEN
        PERFORM outbox_note_tries(wanted, was_tried);
    END IF;
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_lock_call IS
    'Internal: gives the holder of this lease a current, locked row in outbox_call. False if the lease is lost';

-- The caller has locked the message.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_note_tries(wanted bigint, was_tried boolean) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO outbox_call AS c (message_id, called_at, noted_at, noted_tries, lease_version)
    SELECT o.id, outbox_called_at(o.id, was_tried),
           -- A first try is noted only when it has ended, but began with its claim.
           CASE WHEN was_tried THEN clock_timestamp() ELSE coalesce(o.first_tried_at, clock_timestamp()) END,
           outbox_failed_tries(o.id), o.lease_version
    FROM outbox AS o WHERE o.id = wanted
    ON CONFLICT (message_id) DO UPDATE
    SET called_at = excluded.called_at, noted_at = excluded.noted_at, noted_tries = excluded.noted_tries,
        lease_version = excluded.lease_version;
END
$$;

COMMENT ON FUNCTION outbox_note_tries IS
    'Internal: lets a message''s row in outbox_call account for all tries that have ended';

-- This trigger function writes the history of failed attempts. It sees every gate that is resolved, by any
-- version of the program, so it also keeps the gates of a wait (P10) and of an expired idempotency key closed.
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

    IF OLD.status = 'dead' AND NEW.status = 'pending' AND EXISTS (
        SELECT FROM outbox_call AS c WHERE c.message_id = OLD.id AND c.is_key_expired)
    THEN
        RAISE EXCEPTION 'message % may have been executed by a provider that no longer knows its key: look it up '
            'there, and run `outbox retry` with --result-file or --not-executed', OLD.id
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;

    -- The lock on the message serializes these writes.
    UPDATE outbox_failure AS f SET is_open = is_retried
    WHERE (f.message_id, f.number) = (NEW.id, 1) AND f.is_open <> is_retried;
    IF has_failed THEN
        next_number := outbox_failed_tries(NEW.id) + 1;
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

-- After a restore, ids jump to the clock. That passes the lost ones only if none was ahead of
-- it (P9). So a forced jump waits briefly for the clock, and a raise for `outbox move`, which has
-- no lost ids to pass, goes beyond the clock only as far as it must.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_advance_ids(is_forced boolean, minimum bigint DEFAULT 0)
RETURNS bigint LANGUAGE plpgsql
SET search_path FROM CURRENT AS $$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    -- setval() is unconditional, so its target must be ahead of statements that are running.
    margin CONSTANT bigint := 1000000;
    max_wait CONSTANT bigint := 5000000;
    is_same_server boolean;
    used bigint := pg_sequence_last_value(ids);
    reached bigint := date_part('epoch', clock_timestamp()) * 1000000;
BEGIN
    -- Before the lock, which the first producers after a restart need.
    IF is_forced AND greatest(used + margin, minimum) - reached BETWEEN 0 AND max_wait THEN
        PERFORM pg_sleep((greatest(used + margin, minimum) - reached) / 1000000.0);
    END IF;
    BEGIN
        PERFORM pg_advisory_xact_lock(hashtext('outbox recover'), 'outbox'::regclass::oid::integer);
        is_same_server := coalesce(pg_sequence_last_value('outbox_server') = outbox_server_key(), false);
        IF is_same_server THEN
            used := pg_sequence_last_value(ids);
            IF NOT is_forced OR minimum BETWEEN 1 AND used THEN
                -- Another session made the jump while this one waited.
                reached := used;
                RAISE SQLSTATE 'OBOX1';
            END IF;
            reached := date_part('epoch', clock_timestamp()) * 1000000;
            IF used + margin - reached BETWEEN 0 AND max_wait THEN
                PERFORM pg_sleep((used + margin - reached) / 1000000.0);
            END IF;
            -- Sends new INSERT statements to the lock above.
            PERFORM setval('outbox_server', 1);
        ELSIF pg_sequence_last_value('outbox_server') IS NOT NULL THEN
            PERFORM setval('outbox_server_since', (date_part('epoch', clock_timestamp()) * 1000000)::bigint);
        END IF;
        used := (SELECT o.id FROM outbox AS o ORDER BY o.id DESC LIMIT 1);
        used := greatest(pg_sequence_last_value(ids), used, 0);
        reached := date_part('epoch', clock_timestamp()) * 1000000;
        -- A wrong clock stops no producer. JavaScript has no exact integer above 2^53.
        IF reached <= used OR reached >= 9007199254740992 THEN
            -- The clock does not bound the lost ids, so a recovery has to guess.
            reached := used + CASE WHEN is_same_server AND minimum > 0 THEN 0 ELSE 1000000000 END;
        END IF;
        reached := greatest(reached, minimum, CASE WHEN is_same_server THEN used + margin END);
        PERFORM setval(ids, reached);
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

-- A restart, a promotion and a restore all look alike from here, so each counts as a possible loss.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_intact_since() RETURNS timestamptz LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    -- Nothing was stored since the server changed, so that change has no time yet.
    IF pg_sequence_last_value('outbox_server') <> outbox_server_key() THEN
        RETURN now();
    END IF;
    RETURN greatest(pg_postmaster_start_time(), to_timestamp(pg_sequence_last_value('outbox_server_since') / 1e6));
END
$$;

COMMENT ON FUNCTION outbox_intact_since IS
    'The time since which this database has had the same server, and so cannot have lost a commit';

-- This trigger function deletes what belongs to a deleted message.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_delete_replaced() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM outbox_replaced WHERE true;
        DELETE FROM outbox_failure WHERE true;
        DELETE FROM outbox_call WHERE true;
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
    IF EXISTS (SELECT FROM outbox_call) THEN
        DELETE FROM outbox_call AS c WHERE c.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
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
        DELETE FROM outbox_call AS c WHERE c.message_id = next_id;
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
            WHEN EXISTS (SELECT FROM outbox_call AS c WHERE c.message_id = new_id AND c.is_key_expired) THEN was.status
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

-- The message stays one row, and everything that names its id moves with it. So its record still drops its
-- duplicates, its cause still recognizes replays (P11), and `outbox reconcile` of any version finds it. A new
-- table with a message's id needs a line here. Only the audit log keeps the former id.
--
-- The caller has locked the row and the aggregate's guard, and the aggregate has no row in outbox_wait.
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
    -- The time of its first try is about to go, but may be that of a call.
    PERFORM outbox_note_tries(o.id, true) FROM outbox AS o WHERE o.id = old_id AND o.first_tried_at IS NOT NULL;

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
    UPDATE outbox_call SET message_id = new_id WHERE message_id = old_id;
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

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_apply_call, outbox_begin_call, outbox_begin_restore, outbox_called_at,
        outbox_decide_call, outbox_declare_remote_types, outbox_end_call, outbox_end_restore,
        outbox_failed_tries, outbox_intact_since, outbox_lock_call, outbox_note_tries}';
    replaced CONSTANT name[] := '{
        outbox_advance_ids, outbox_apply, outbox_delete_replaced, outbox_erase,
        outbox_record_failure, outbox_reorder, outbox_reorder_move}';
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

REVOKE ALL ON FUNCTION outbox_apply_call, outbox_begin_call, outbox_begin_restore, outbox_called_at,
    outbox_decide_call, outbox_declare_remote_types, outbox_end_call, outbox_end_restore,
    outbox_failed_tries, outbox_intact_since, outbox_lock_call, outbox_note_tries FROM PUBLIC;

-- The role dispatcher can have any prefix, so its privilege on outbox_raise_horizon identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_raise_horizon'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_begin_call, outbox_declare_remote_types, outbox_end_call TO %s', grantee);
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
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_begin_restore, outbox_decide_call, outbox_end_restore, outbox_intact_since TO %s', grantee);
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
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_begin_restore TO %s', grantee);
    END LOOP;
END
$$;
