-- Functions read the typed columns, and what served only programs older than 0.9.0 goes. It locks no table of messages.

-- Raising outbox_oldest_program does not stop a dispatcher that is running.
DO $$
DECLARE
    dispatcher CONSTANT text := (
        SELECT min(d.reported_by)
        FROM outbox_destination AS d CROSS JOIN outbox_route_inboxes(d.routes)
        WHERE d.kind = 'dispatcher' AND d.routes_until > now() AND NOT d.knows_debts);
BEGIN
    IF dispatcher IS NOT NULL THEN
        RAISE EXCEPTION 'dispatcher % is older than 0.6.0, and would overtake the messages that an inbox is owed: stop '
            'it, and migrate again once its lease has ended', dispatcher USING ERRCODE = 'object_in_use';
    END IF;
END
$$;

DROP FUNCTION outbox_receive_alias, outbox_receive_by_body, outbox_receive_by_id, outbox_receive_is_behind_move,
    outbox_receive_kafka, outbox_receive_may_precede, outbox_receive_replay, outbox_receive_verdict,
    outbox_compat_incoming, outbox_compat_verdict, outbox_check_transaction, outbox_dispatcher_without_debts;

-- Roles can have any prefix. An operator is whoever may decide on a call.
DO $$
DECLARE
    grantee text;
BEGIN
    FOR grantee IN
        SELECT coalesce(nullif(acl.grantee, 0)::regrole::text, 'PUBLIC')
        FROM pg_proc AS p, aclexplode(p.proacl) AS acl
        WHERE p.oid = 'outbox_decide_call'::regproc AND acl.grantee <> p.proowner
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_called_at TO %s', grantee);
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
           CASE WHEN o.key_id IS NULL THEN o.revision ELSE 0 END AS revision, o.reapplications,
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

-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_compare_done(batch_size bigint) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    reached record;
    ids bigint[];
    unapplied bigint[];
BEGIN
    SELECT s.compared_at AS done_at, s.compared_id AS id INTO reached
    FROM outbox_sample AS s FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN true;
    END IF;
    -- A finalize commits within its query timeout, so none can appear behind this position.
    ids := ARRAY(SELECT o.id FROM outbox AS o
                 WHERE o.status = 'done' AND (o.done_at, o.id) > (reached.done_at, reached.id)
                   AND o.done_at < now() - interval '15 seconds'
                 ORDER BY o.done_at, o.id LIMIT batch_size);
    unapplied := outbox_unapplied(ids);
    IF unapplied IS NOT NULL AND ids <> '{}' THEN
        INSERT INTO outbox_response (message_id, kind)
        SELECT unnest(unapplied), 'success' ON CONFLICT DO NOTHING;
        UPDATE outbox_sample SET compared_at = o.done_at, compared_id = o.id
        FROM outbox AS o
        WHERE o.id = ids[cardinality(ids)] AND o.done_at < now() - interval '15 seconds';
        IF FOUND AND cardinality(ids) = batch_size THEN
            RETURN false;
        END IF;
    END IF;

    DELETE FROM outbox_response
    WHERE ctid = ANY (ARRAY(
        SELECT own.ctid
        FROM outbox_effects(ARRAY(SELECT DISTINCT s.message_id FROM outbox_response AS s
                                  ORDER BY 1 DESC LIMIT batch_size)) AS e
        CROSS JOIN LATERAL (
            SELECT s.ctid FROM outbox_response AS s
            WHERE s.message_id = e.message_id
              AND (e.effect IN ('applied', 'resolved', 'purged')
                   OR e.effect = 'unverified' AND s.kind <> 'success')
            FOR UPDATE SKIP LOCKED) AS own));
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_compare_done IS
    'For dispatchers: notes done messages without a record, and forgets settled ones. True at the end';

-- This is the only function that decides whether a message was applied.
--
-- Execute: dispatcher, operator, reader
CREATE OR REPLACE FUNCTION outbox_effects(ids bigint[])
RETURNS TABLE (message_id bigint, effect text, applied_at timestamptz)
LANGUAGE plpgsql STABLE SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    m record;
    recorded_under bigint;
BEGIN
    FOREACH message_id IN ARRAY coalesce(ids, '{}') LOOP
        SELECT o.status, o.skip_reason INTO m
        FROM outbox AS o WHERE o.id = outbox_effects.message_id;
        SELECT a.applied_at, coalesce(a.lease_version, -1) INTO applied_at, recorded_under
        FROM outbox_applied AS a WHERE a.message_id = outbox_effects.message_id;

        IF m.skip_reason IS NOT NULL THEN
            effect := 'resolved';
        ELSIF m.status IS NULL THEN
            effect := CASE WHEN applied_at IS NULL THEN 'purged' ELSE 'applied' END;
        ELSIF applied_at IS NOT NULL THEN
            effect := CASE
                WHEN EXISTS (SELECT FROM outbox_response AS s
                             WHERE (s.message_id, s.kind, s.lease_version)
                                 = (outbox_effects.message_id, 'refusal', recorded_under)) THEN 'refused'
                ELSE 'applied' END;
        ELSIF m.status <> 'done' THEN
            effect := CASE
                WHEN EXISTS (SELECT FROM outbox_response AS s
                             WHERE (s.message_id, s.kind) = (outbox_effects.message_id, 'success'))
                THEN 'unapplied' ELSE 'waiting' END;
        ELSIF outbox_required_types() <> '{}' THEN
            -- In an outbox, a trigger has ensured that it needed no record when it became done.
            effect := 'resolved';
        ELSE
            -- Handlers that never call outbox_apply contradict nothing.
            effect := CASE WHEN (SELECT max(a.message_id) FROM outbox_applied AS a) IS NULL
                           THEN 'unverified' ELSE 'unapplied' END;
        END IF;

        IF effect IN ('unapplied', 'refused') AND m.status = 'done' THEN
            -- An erased message has no digest.
            IF NOT EXISTS (SELECT FROM outbox_received AS r
                           WHERE r.message_id = outbox_effects.message_id AND r.digest IS NOT NULL)
                OR EXISTS (SELECT FROM outbox_resend_item AS i
                           WHERE i.message_id = outbox_effects.message_id AND i.copy_id IS NOT NULL)
            THEN
                effect := 'resolved';
            END IF;
        END IF;
        RETURN NEXT;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_effects IS
    'For each message of an inbox: applied, waiting, unapplied, refused, unverified, resolved or purged';

-- Every try may have reached the provider, unless outbox_call notes that it has not. So a kill needs no trace, and
-- neither does a try by a function that knows nothing of that table.
--
-- `was_tried` says whether the message had a first try before its present lease.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_called_at(wanted bigint, was_tried boolean) RETURNS timestamptz
LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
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

-- The lock keeps outbox_end_catch_up from clearing the mark before the caller's debts are visible.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_fall_behind(inbox_name text) RETURNS integer LANGUAGE plpgsql AS $$
DECLARE
    consumer integer;
BEGIN
    -- During a rename, dispatchers with either name can run, and neither may hold up its other inboxes.
    SELECT c.id INTO consumer FROM outbox_direct_consumer AS c
    WHERE inbox_name IN (c.inbox, c.former_name)
    ORDER BY c.inbox = inbox_name DESC
    LIMIT 1
    FOR KEY SHARE;
    IF NOT FOUND THEN
        RAISE EXCEPTION '% is not a recorded consumer: see `outbox consumer list`', inbox_name
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    UPDATE outbox_direct_consumer AS c SET behind_since = now()
    WHERE c.id = consumer AND c.behind_since IS NULL;
    RETURN consumer;
END
$$;

COMMENT ON FUNCTION outbox_fall_behind IS
    'Internal: marks a consumer as behind, which must precede its debts, and returns its id';

-- A held inbox is owed its messages while the others get them (P12). So its route stops only if all of
-- its inboxes are held.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_held_routes(routes jsonb) RETURNS text[]
LANGUAGE plpgsql STABLE SET search_path FROM CURRENT AS $$
BEGIN
    RETURN ARRAY(
        SELECT r.destination
        FROM outbox_route_inboxes(routes) AS r
        CROSS JOIN outbox_inbox_is_held(r.inbox) AS is_held
        GROUP BY r.destination
        HAVING bool_and(is_held));
END
$$;

COMMENT ON FUNCTION outbox_held_routes IS 'Internal: the direct routes that holds on their inboxes stop';

-- It runs with every route lease, before its dispatcher claims. Every change of the record takes the same
-- table lock, which readers do not wait for.
--
-- That lock also decides between conflicting leases: the second is refused, so the record follows only
-- the winner (P12). Merely ignoring it would not do, since the first might then withdraw, and leave the
-- second to send by routes that are not recorded.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_record_routes() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    inboxes CONSTANT text[] := ARRAY(SELECT r.inbox FROM outbox_route_inboxes(NEW.routes) AS r);
    has_lost_types CONSTANT boolean := NEW.routes @? '$.* ? (@ == null)';
    holder text;
    route record;
BEGIN
    IF inboxes = '{}' AND NOT EXISTS (SELECT FROM outbox_direct_consumer) THEN
        RETURN NULL;
    END IF;
    LOCK TABLE outbox_direct_route IN SHARE ROW EXCLUSIVE MODE;

    -- The rule of registry::agreement. The key '' is the default, and null means that a type is not sent.
    SELECT min(d.reported_by) INTO holder
    FROM outbox_destination AS d
    CROSS JOIN jsonb_object_keys(d.routes || NEW.routes) AS t (name)
    WHERE d.kind = 'dispatcher' AND d.name <> NEW.name AND d.routes_until > now()
      AND coalesce(d.routes -> t.name, d.routes -> '') #>> '{}'
          <> coalesce(NEW.routes -> t.name, NEW.routes -> '') #>> '{}';
    IF holder IS NOT NULL THEN
        RAISE EXCEPTION 'dispatcher % has leased a conflicting route first: stop the dispatchers that '
            'have the wrong route', holder USING ERRCODE = 'object_in_use';
    END IF;

    -- A route that is rolled back has a consumer's former name in its place. As a new consumer, the same
    -- inbox would get messages despite its hold, and ahead of those that it is owed.
    UPDATE outbox_direct_consumer AS c SET next_name = c.former_name
    WHERE c.former_name = ANY (inboxes) AND c.inbox <> ALL (inboxes)
      AND NOT EXISTS (SELECT FROM outbox_direct_consumer AS other WHERE other.inbox = c.former_name)
      AND EXISTS (SELECT FROM outbox_direct_route AS r
                  WHERE r.consumer_id = c.id AND outbox_route_reaches(NEW.routes, r.aggregate_type, c.former_name));
    PERFORM outbox_complete_rename(c.id)
    FROM outbox_direct_consumer AS c
    WHERE c.next_name = ANY (inboxes) AND c.inbox <> ALL (inboxes);

    FOR route IN
        SELECT r.consumer_id, r.aggregate_type, r.is_routed
        FROM outbox_direct_route AS r
        JOIN outbox_direct_consumer AS c ON c.id = r.consumer_id
        WHERE r.is_routed <> outbox_route_reaches(NEW.routes, r.aggregate_type, c.inbox)
        ORDER BY c.inbox
    LOOP
        IF route.is_routed THEN
            PERFORM outbox_leave_route(route.consumer_id, route.aggregate_type);
        -- A consumer of all types is not on their route while another dispatcher sends some elsewhere.
        ELSIF route.aggregate_type <> '' OR NOT has_lost_types THEN
            UPDATE outbox_direct_route AS r SET is_routed = true
            WHERE (r.consumer_id, r.aggregate_type) = (route.consumer_id, route.aggregate_type);
        END IF;
    END LOOP;

    INSERT INTO outbox_direct_consumer (inbox)
    SELECT unnest(inboxes) COLLATE "C" EXCEPT SELECT c.inbox FROM outbox_direct_consumer AS c;
    INSERT INTO outbox_direct_route (consumer_id, aggregate_type, since, is_routed)
    SELECT c.id, leased.aggregate_type, now(), true
    FROM outbox_route_inboxes(NEW.routes) AS leased
    JOIN outbox_direct_consumer AS c ON c.inbox = leased.inbox
    WHERE NOT EXISTS (SELECT FROM outbox_direct_route AS r
                      WHERE r.consumer_id = c.id AND r.aggregate_type = '' AND r.is_routed)
    ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_record_routes IS
    'Internal: keeps the record of consumers in step with the routes that dispatchers lease';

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
    ELSIF headers ? 'outbox-binary' AND jsonb_typeof(payload) IN ('number', 'boolean', 'null') THEN
        RETURN 'header name "outbox-binary" marks a binary body, so this payload would be read as Base64: rename it';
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

-- This trigger function notifies a sleeping dispatcher. Each outbox has its own channel.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_wake() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    PERFORM setval('outbox_sleep', 1, false);
    -- PREPARE TRANSACTION fails after a NOTIFY. If the server allows two-phase commit, notify only
    -- while a dispatcher listens. Each listener holds this advisory lock.
    IF current_setting('max_prepared_transactions') <> '0' THEN
        PERFORM FROM pg_locks AS l
        JOIN pg_database AS d ON d.oid = l.database AND d.datname = current_database()
        WHERE l.locktype = 'advisory' AND l.classid = 1868722040 AND l.objid = TG_RELID;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    PERFORM pg_notify('outbox_enqueued_' || TG_RELID::text, '');
    RETURN NULL;
END
$$;

-- This trigger function keeps a role that is no operator from opening a gate that keeps P10, P11 or P14. A
-- responder cannot read the payload on which that decision depends. The kinds are those with `guards_promise` in
-- src/model/gate_kind.rs.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_protect_gate() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    -- Only a message that was never claimed still has the kinds of its arrival.
    stored_kinds CONSTANT text := CASE WHEN OLD.lease_version = 0 THEN OLD.error_code END;
    effect CONSTANT text := (SELECT e.effect FROM outbox_effects(ARRAY[OLD.id]) AS e);
    kind CONSTANT text := coalesce(
        (SELECT 'MissingPredecessor' FROM outbox_wait AS w
         WHERE w.aggregate_id = OLD.aggregate_id AND w.message_id = OLD.id),
        (SELECT 'KeyExpired' FROM outbox_call AS c WHERE c.message_id = OLD.id AND c.is_key_expired),
        substring(stored_kinds FROM 'MissingPredecessor|ChangedReplay|ConflictingId|PossibleDuplicate|LateArrival'),
        CASE WHEN effect = 'refused' THEN 'RefusedButRecorded'
             WHEN effect = 'unapplied' THEN 'NotApplied'
             WHEN OLD.error_code = 'TransactionEnded' THEN 'TransactionEnded' END);
BEGIN
    IF kind IS NOT NULL THEN
        RAISE EXCEPTION 'message % is a % gate, which only the operator role can resolve', OLD.id, kind
            USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_protect_gate IS
    'Denies a responder the retry of a gate that needs a decision';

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
            SELECT o.id, o.status, o.attempts, o.last_error, o.error_code, o.died_at, o.lease_version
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
            WHEN was.lease_version > 0 AND was.died_at IS NOT NULL AND was.error_code IS DISTINCT FROM 'Crashed'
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
                                   'last_error', was.last_error, 'error_code', was.error_code, 'died_at', was.died_at),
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
                          OR o.error_code = 'TransactionEnded'
                     THEN 'unrecorded'
                     WHEN o.status = 'processing' THEN 'in_flight' END AS obstacle
          FROM outbox AS o WHERE o.id = ANY (moved)) AS m
    WHERE m.obstacle IS NOT NULL
    ORDER BY m.id LIMIT 1;
END
$$;

COMMENT ON FUNCTION outbox_reorder_obstacle IS
    'Internal: why an aggregate''s order cannot be restored, or NULL, and the message that is the reason';

-- Execute: dispatcher, operator, reader
CREATE OR REPLACE FUNCTION outbox_refused_gates() RETURNS TABLE (message_id bigint, lease_version bigint)
LANGUAGE sql STABLE AS $$
    SELECT e.message_id,
           (SELECT coalesce(a.lease_version, -1) FROM outbox_applied AS a WHERE a.message_id = e.message_id)
    FROM outbox_effects(ARRAY(
        SELECT g.id FROM (SELECT o.id FROM outbox AS o WHERE o.status = 'dead' ORDER BY o.id LIMIT 10000) AS g
        WHERE (SELECT a.message_id FROM outbox_applied AS a WHERE a.message_id = g.id) IS NOT NULL)) AS e
    WHERE e.effect = 'refused'
$$;

COMMENT ON FUNCTION outbox_refused_gates IS
    'Internal: those of the first 10,000 gates whose handler committed its record and then failed';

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
               o.lease_version = 0 AND 'LateArrival' = ANY (string_to_array(o.error_code, ',')) AS arrived_late,
               o.status = 'dead' AND o.lease_version = 0 AND o.error_code = 'LateArrival' AS is_only_late,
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

-- Programs read the number from the catalog, which needs no privilege and works on every schema.
-- Keep the body in this form.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_oldest_program() RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT 52';

COMMENT ON FUNCTION outbox_oldest_program IS
    'The oldest program that may use this schema, as the schema version that it was built for';

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{}';
    replaced CONSTANT name[] := '{
        outbox_apply, outbox_called_at, outbox_compare_done, outbox_effects, outbox_fall_behind,
        outbox_held_routes, outbox_invalid_part, outbox_oldest_program, outbox_protect_gate,
        outbox_record_routes, outbox_refused_gates, outbox_reorder, outbox_reorder_obstacle,
        outbox_reorder_plan, outbox_repair, outbox_wake}';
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
