-- An inbox waits where a link leaves it in doubt, and a purge keeps what a schedule needs. It rewrites no table.

-- An inbox that exists already may have taken its queue over from another consumer, and has never waited for that.
ALTER TABLE outbox_identity
    ADD COLUMN awaits_unread boolean NOT NULL DEFAULT true,
    ADD COLUMN taken_over_queues text[] NOT NULL DEFAULT '{}',
    ADD COLUMN ignored_event_types text[] NOT NULL DEFAULT '{}';
UPDATE outbox_identity SET awaits_unread = false
WHERE EXISTS (SELECT FROM pg_trigger AS t WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox')
   OR EXISTS (SELECT FROM outbox_received);
COMMENT ON COLUMN outbox_identity.awaits_unread IS
    'Whether the inbox also waits for a predecessor that was sent before it first read that message''s queue';
COMMENT ON COLUMN outbox_identity.taken_over_queues IS
    'An earlier consumer has handled all that was sent to these queues before the inbox first read them';
COMMENT ON COLUMN outbox_identity.ignored_event_types IS
    'The event types that the inbox''s Rust service ignores, as of its last start';

ALTER TABLE outbox_absent ADD COLUMN unread_queue text COLLATE "C";
COMMENT ON COLUMN outbox_absent.unread_queue IS
    'The queue of an awaited message that was sent before the inbox first read that queue';
COMMENT ON TABLE outbox_reading IS 'Since when an inbox has read each queue';

ALTER TABLE outbox_subscription ADD COLUMN since timestamptz NOT NULL DEFAULT now();

CREATE TABLE outbox_handled_type (
    aggregate_type text COLLATE "C" NOT NULL,
    event_type text COLLATE "C" NOT NULL,
    since timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (aggregate_type, event_type)
);
COMMENT ON TABLE outbox_handled_type IS
    'The event types for which the inbox''s Rust service had a function at its last start, and since when';

DO $$
BEGIN
    EXECUTE format('ALTER TABLE outbox_handled_type OWNER TO %s',
                   (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox'::regclass));
END
$$;

ALTER TABLE outbox_schedule ADD COLUMN expired_before timestamptz;
COMMENT ON COLUMN outbox_schedule.expired_before IS 'The last purge was for the messages that were done before this time';

ALTER TABLE outbox_identity ADD COLUMN had_receivers_at timestamptz;
COMMENT ON COLUMN outbox_identity.had_receivers_at IS
    'When this inbox last had a receiver with a route lease, to within a day. NULL if it never had one';

-- The generated part below has the function's body.
CREATE FUNCTION outbox_protect_group() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
REVOKE ALL ON FUNCTION outbox_protect_group FROM PUBLIC;

DO $$
BEGIN
    EXECUTE format('ALTER FUNCTION outbox_protect_group OWNER TO %s',
                   (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox'::regclass));
END
$$;

-- Every handler reads outbox_identity first, which this migration has locked. So this waits for none of them.
CREATE CONSTRAINT TRIGGER outbox_protect_group AFTER UPDATE OF transaction_id ON outbox_applied
    INITIALLY DEFERRED FOR EACH ROW WHEN (current_setting('outbox.group', true) = 'on')
    EXECUTE FUNCTION outbox_protect_group();

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- This function locks the message's aggregate and records the message (P10). It also makes the message
-- the cause of what the transaction enqueues from then on (P11).
--
-- outbox_apply_group repeats the usual case, so a new rule here must make its messages unusual there.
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
        setting := set_config('outbox.cause', outbox_apply_cause(
            message.source, message.producer_id, first_identity, message.reapplications), true);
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

-- This function does the usual case of outbox_apply for several messages, whose functions then share the transaction.
-- It records an aggregate's messages only if all of them are usual, and leaves every other rule to outbox_apply.
--
-- Each result has an element for each id. `causes` has the value for the setting outbox.cause (P11), or NULL if the
-- message is not recorded. `applied_before` is for outbox_apply_take_back.
--
-- The records precede their functions, so the deferred trigger outbox_protect_group makes a function's COMMIT fail. After
-- its last function, the caller sets outbox.group to `complete`, which needs no privilege.
--
-- Execute: handler
CREATE OR REPLACE FUNCTION outbox_apply_group(
    own_source text, ids bigint[], aggregate_ids text[], OUT causes text[], OUT applied_before bigint[])
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    is_own CONSTANT boolean := own_source = (SELECT i.source FROM outbox_identity AS i);
    required_types CONSTANT text[] := outbox_required_types();
    own_timeout CONSTANT interval := nullif(current_setting('lock_timeout'), '0');
    lock_timeout CONSTANT interval := least('50ms', own_timeout, current_setting('deadlock_timeout')::interval / 4);
    locked text[];
    first_recorded bigint;
    -- An assignment costs less than PERFORM.
    setting text;
BEGIN
    -- A group holds many locks, so it gives way before another transaction can become a deadlock's victim.
    setting := set_config('lock_timeout', ceil(extract(epoch FROM lock_timeout) * 1000)::text, true);
    setting := set_config('outbox.group', 'on', true);
    -- The dispatcher trusts the response, so a crash must not undo the commit.
    IF current_setting('synchronous_commit') = 'off' THEN
        setting := set_config('synchronous_commit', 'on', true);
    END IF;

    -- The locks come first, so that the next statement sees what their last holders have committed.
    locked := ARRAY(
        SELECT a.id FROM (SELECT DISTINCT unnest(aggregate_ids) COLLATE "C") AS a (id)
        WHERE pg_try_advisory_xact_lock(outbox_apply_lock(a.id)));

    WITH member AS MATERIALIZED (
        SELECT m.place, m.id, m.aggregate_id COLLATE "C" AS aggregate_id, o.lease_version, o.source, o.producer_id,
               o.first_identity, o.reapplications
        FROM unnest(ids, aggregate_ids) WITH ORDINALITY AS m (id, aggregate_id, place)
        -- LIMIT keeps the conditions out of the lookup, which then uses the primary key.
        LEFT JOIN LATERAL (
            SELECT CASE o.status WHEN 'processing' THEN o.lease_version ELSE 0 END AS lease_version, o.reapplications,
                   coalesce(o.headers ->> 'outbox:source', own_source) AS source,
                   CASE WHEN o.headers ->> 'outbox:source' IS NULL THEN o.id::text
                        ELSE o.headers ->> 'outbox:id' END AS producer_id,
                   CASE WHEN o.headers ->> 'outbox:source' IS NULL
                        THEN outbox_own_identity(o.id, o.headers ->> 'outbox-cause')
                        ELSE (SELECT jsonb_build_array(c.sender, c.key, c.place) FROM outbox_received_cause AS c
                              WHERE c.message_id = o.id AND c.original_id IS NULL) END AS first_identity,
                   o.aggregate_id = m.aggregate_id COLLATE "C" AND o.skip_reason IS NULL AND o.revision = 0
                       AND o.key_id IS NULL
                       AND (o.headers ->> 'outbox:source' IS NOT NULL OR o.aggregate_type = ANY (required_types))
                       AND (SELECT true FROM outbox_call AS c WHERE c.message_id = o.id) IS NULL AS is_usual
            FROM outbox AS o WHERE o.id = m.id LIMIT 1
        ) AS o ON o.is_usual
    ), run AS MATERIALIZED (
        SELECT m.aggregate_id, array_agg(m.id) AS ids, min(m.id) AS first_id, max(m.id) AS last_id,
               (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = m.aggregate_id) AS before
        FROM member AS m
        GROUP BY m.aggregate_id
        HAVING is_own AND count(m.source) = count(*) AND m.aggregate_id = ANY (locked)
    ), advanced AS (
        -- If another handler has committed since a REPEATABLE READ snapshot, this is a serialization failure.
        INSERT INTO outbox_applied_last (aggregate_id, message_id)
        SELECT r.aggregate_id, r.last_id FROM run AS r
        WHERE coalesce(r.before, 0) < r.first_id AND (
            SELECT p.id FROM outbox AS p
            WHERE (p.aggregate_id, p.id) > (r.aggregate_id, coalesce(r.before, 0))
              AND (p.aggregate_id, p.id) < (r.aggregate_id, r.last_id)
              AND p.status IN ('pending', 'processing', 'dead') AND p.id <> ALL (r.ids)
            ORDER BY p.aggregate_id DESC, p.id DESC LIMIT 1) IS NULL
        ON CONFLICT (aggregate_id) DO UPDATE SET message_id = excluded.message_id
        RETURNING aggregate_id
    ), admitted AS MATERIALIZED (
        SELECT m.*, r.before, m.aggregate_id IN (SELECT a.aggregate_id FROM advanced AS a) AS is_recorded
        FROM member AS m LEFT JOIN run AS r USING (aggregate_id)
    ), recorded AS (
        INSERT INTO outbox_applied (message_id, revision, aggregate_id, lease_version, transaction_id)
        SELECT a.id, 0, a.aggregate_id, a.lease_version, pg_current_xact_id()
        FROM admitted AS a WHERE a.is_recorded ORDER BY a.place
    )
    SELECT array_agg(CASE WHEN a.is_recorded
                          THEN outbox_apply_cause(a.source, a.producer_id, a.first_identity, a.reapplications) END
                     ORDER BY a.place),
           array_agg(a.before ORDER BY a.place),
           min(a.id) FILTER (WHERE a.is_recorded)
    INTO causes, applied_before, first_recorded FROM admitted AS a;

    -- This queues the trigger once. A trigger on INSERT would cost every call of outbox_apply.
    UPDATE outbox_applied AS a SET transaction_id = a.transaction_id WHERE a.message_id = first_recorded;

    setting := set_config('outbox.cause', coalesce((array_remove(causes, NULL))[1], ''), true);
END
$$;

COMMENT ON FUNCTION outbox_apply_group IS
    'Internal: records the usual ones of several messages, whose Rust functions share this transaction';

-- A group that has run out of time deletes the records of the messages whose functions it has not called. Those are the
-- last ones of their aggregates. `last_applied` has, for each id, the message that its aggregate has now applied last.
--
-- It changes only what this transaction has written.
--
-- Execute: handler
CREATE OR REPLACE FUNCTION outbox_apply_take_back(ids bigint[], last_applied bigint[]) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    aggregate text COLLATE "C";
BEGIN
    FOR place IN 1 .. cardinality(ids) LOOP
        DELETE FROM outbox_applied AS a WHERE a.message_id = ids[place] AND a.transaction_id = pg_current_xact_id()
        RETURNING a.aggregate_id INTO aggregate;
        IF NOT FOUND THEN
            PERFORM outbox_apply_reject(ids[place], 'has no record of this transaction: roll back');
        END IF;

        IF last_applied[place] IS NULL THEN
            DELETE FROM outbox_applied_last AS l WHERE l.aggregate_id = aggregate;
        ELSE
            UPDATE outbox_applied_last AS l SET message_id = last_applied[place]
            WHERE l.aggregate_id = aggregate AND l.message_id > last_applied[place];
        END IF;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_apply_take_back IS
    'Internal: undoes outbox_apply_group for the messages whose functions were not called';

-- This trigger function runs at the commit of a group, and fails unless the caller of outbox_apply_group has declared
-- the group complete. A function's own COMMIT would lose the messages whose functions have not run yet (P10).
--
-- The role may have no privilege by then, so it calls none of our functions.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_protect_group() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF pg_catalog.current_setting('outbox.group', true) IS DISTINCT FROM 'complete' THEN
        RAISE EXCEPTION 'a function must not commit a transaction that it shares with other events'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_protect_group IS
    'Keeps a Rust function from committing a transaction that it shares';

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
        - '{traceparent,tracestate,Replayed,outbox:body,outbox:source,outbox:id,outbox:time,outbox:moved-to}'::text[]
        || jsonb_strip_nulls(jsonb_build_object(
            'outbox-link', link, 'aggregate-type', message.aggregate_type, 'event-type', message.event_type,
            'created-at', CASE WHEN split_part(link, ' ', 3) = '-' THEN message.headers -> 'outbox:time' END));
    RETURN known.digest = sha256(convert_to(attributes::text || (message.payload #>> '{}'), getdatabaseencoding()));
END
$$;

COMMENT ON FUNCTION outbox_had_link_digested IS
    'Internal: whether an older schema has recorded this very message, with its link in the digest';

-- The digest omits what differs in every replay: the id, also in an unordered message's aggregate
-- id, the time, the trace context, and the headers that a tracer, a replicator or SNS has added.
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
           AND h.name <> 'Replayed'
           AND (message.kafka -> 'added' ? h.name) IS NOT TRUE
           AND NOT starts_with(h.name, 'outbox:')))::text, getdatabaseencoding()));
END
$$;

COMMENT ON FUNCTION outbox_replay_digest IS
    'Internal: what a message has in common with its replays';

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
    -- A lease leaves no trace, so only this tells an inbox whose receivers are down from one that needs none.
    IF NEW.source_queue IS NOT NULL THEN
        UPDATE outbox_identity SET had_receivers_at = now()
        WHERE one = (SELECT i.one FROM outbox_identity AS i
                     WHERE (i.had_receivers_at > now() - interval '1 day') IS NOT TRUE FOR UPDATE SKIP LOCKED);
    END IF;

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

-- This function takes the order guard for a session that has set lock_timeout, and names the
-- aggregate if the wait times out. Its block costs a subtransaction, which other sessions avoid.
--
-- So does a group of outbox_apply_group, which would have too many. Nobody sees its error, since the event is tried
-- again alone.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_guard_in_time(aggregate_id text) RETURNS void LANGUAGE plpgsql AS $$
#variable_conflict use_column
BEGIN
    IF current_setting('outbox.group', true) <> '' THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (outbox_guard_in_time.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
        RETURN;
    END IF;

    BEGIN
        INSERT INTO outbox_guard (aggregate_id) VALUES (outbox_guard_in_time.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    EXCEPTION WHEN lock_not_available THEN
        RAISE EXCEPTION 'another transaction has written a message for aggregate % and did not end within lock_timeout (%): repeat yours, and write messages last, right before the commit',
            outbox_guard_in_time.aggregate_id, current_setting('lock_timeout')
            USING ERRCODE = 'lock_not_available';
    END;
END
$$;

-- A consumer knows a message by the source that it was sent under, so it cannot have an earlier one under this name.
-- The audit log says when the name was first stored. Dispatchers may have used it before that, through `--source`.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_source_since(source_name text) RETURNS timestamptz
LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
DECLARE
    stored outbox_audit;
    since timestamptz;
BEGIN
    PERFORM outbox_check_reader();

    SELECT a.* INTO stored
    FROM outbox_audit AS a
    WHERE a.kind = 'outbox' AND a.name = 'outbox' AND a.action = 'source'
      AND a.after ->> 'source' = source_name AND a.before ->> 'source' IS DISTINCT FROM source_name
    -- Plain `a.id` could select a scan of the primary key.
    ORDER BY a.id + 0
    LIMIT 1;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;

    since := least(stored.answered_at,
                   (SELECT min(p.started_at) FROM outbox_source_period AS p WHERE p.source = source_name));
    IF stored.after ? 'is_copy' OR EXISTS (SELECT FROM outbox_source_period AS p WHERE p.started_at < since) THEN
        RETURN since;
    END IF;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_source_since IS
    'Internal: when this source replaced another one. NULL if no message is known to have been sent under another';

-- The newest start decides, so a release that is rolled back takes its types with it. A type that stays keeps its time.
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_declare_handled_types(aggregate_types text[], event_types text[], ignored text[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    -- Two releases that start together would otherwise leave a mixture.
    LOCK TABLE outbox_handled_type IN SHARE ROW EXCLUSIVE MODE;

    DELETE FROM outbox_handled_type AS h
    WHERE (h.aggregate_type, h.event_type) NOT IN (SELECT * FROM unnest(aggregate_types, event_types));
    INSERT INTO outbox_handled_type (aggregate_type, event_type)
    SELECT * FROM unnest(aggregate_types, event_types)
    ON CONFLICT DO NOTHING;

    UPDATE outbox_identity AS i SET ignored_event_types = ignored WHERE i.ignored_event_types <> ignored;
END
$$;

COMMENT ON FUNCTION outbox_declare_handled_types IS
    'At the start of a Rust service: records the event types that its inbox expects of a topic, and those that it ignores';

-- A subscription may filter by aggregate type and by event type. Once a type has arrived, it is known to pass.
-- A type for which the service has a function, or which the inbox lists, has to pass: without it, the later
-- messages of its aggregate would take effect out of order (P10).
--
-- The subscription may be newer than the function or the list. So no type is expected from before the first arrival
-- through its topic. A link does not name the topic, but a message and its predecessor went to the same one.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_expected_since(
    message outbox_incoming, queue_name text, previous_aggregate_type text, previous_event_type text)
RETURNS timestamptz LANGUAGE plpgsql STABLE AS $$
DECLARE
    of_previous_aggregate_type CONSTANT text := outbox_stream(message.source, previous_aggregate_type, '');
    of_own_aggregate_type CONSTANT text := outbox_stream(message.source, message.aggregate_type, '');
    arrived record;
    handled_since timestamptz;
    listed_since timestamptz;
BEGIN
    SELECT min(r.since) AS through_topic,
           min(r.since) FILTER (WHERE starts_with(r.stream, of_previous_aggregate_type)) AS aggregate_type,
           min(r.since) FILTER (
               WHERE r.stream = outbox_stream(message.source, previous_aggregate_type, previous_event_type)) AS event_type
    INTO arrived
    FROM outbox_reading AS r
    WHERE r.queue = queue_name
      AND (starts_with(r.stream, of_previous_aggregate_type) OR starts_with(r.stream, of_own_aggregate_type));

    SELECT greatest(h.since, arrived.through_topic) INTO handled_since
    FROM outbox_handled_type AS h
    WHERE (h.aggregate_type, h.event_type) = (previous_aggregate_type, previous_event_type)
      AND arrived.through_topic IS NOT NULL;

    -- The list names no aggregate type, so it counts only for one that has arrived.
    SELECT greatest(s.since, arrived.aggregate_type) INTO listed_since
    FROM outbox_subscription AS s
    WHERE s.event_type = regexp_replace(previous_event_type COLLATE "C", '([.]v[0-9]+)+$', '')
      AND arrived.aggregate_type IS NOT NULL
      AND NOT EXISTS (SELECT FROM outbox_identity AS i WHERE previous_event_type = ANY (i.ignored_event_types));

    RETURN least(arrived.event_type, handled_since, listed_since);
END
$$;

COMMENT ON FUNCTION outbox_expected_since IS
    'Internal: from when on a topic must deliver the type of a message''s predecessor. NULL if it need not';

-- An inbox applies no message whose predecessor it lacks (P10). This function runs after a batch is stored,
-- under the guards of its aggregates. It notes what they lack, and starts their waits.
--
-- A message's `link` is the name of its queue, followed by its attribute outbox-link. So its fields are:
--   1 the queue      2 SOURCE-ID      3 `queue`, `topic`, `run` or `skip`      4 the time of its creation, or `-`
--   5 the predecessor's id      6 when that was first tried, in microseconds
--   7 its aggregate type        8 its event type
--   9 its former queue          10 the time of field 6, which is then 0
-- The first message of an aggregate ends with field 4. Only a message whose route has moved to another queue has
-- the last two, and `-` stands for each type that it had no room for.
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
    fields text[];
    sent record;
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
            fields := string_to_array(message.link, ' ');
            sent := outbox_predecessor_sent(fields);
            INSERT INTO outbox_absent (
                aggregate_id, source, outbox_id, state, event_type, is_from_topic, is_from_run, unread_queue)
            VALUES (message.aggregate_id, message.source, fields[5]::bigint, 'awaited',
                    outbox_percent_decode(nullif(fields[8], '-')), fields[3] = 'topic', fields[3] = 'run',
                    (SELECT r.queue FROM outbox_reading AS r
                     WHERE r.queue = nullif(sent.queue, '') AND r.stream = '' AND r.since > sent.tried_at
                       AND fields[3] <> 'topic'));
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
    previous_type CONSTANT text := outbox_percent_decode(link[8]);
    unversioned CONSTANT text := regexp_replace(previous_type COLLATE "C", '([.]v[0-9]+)+$', '');
    sent record;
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
    sent := outbox_predecessor_sent(link);
    IF sent.tried_at < now() - interval '30 days'
        AND EXISTS (SELECT FROM outbox_discard AS d WHERE d.event_type IN (unversioned, '*'))
    THEN
        RETURN false;
    END IF;

    -- A subscription may filter out the types that the inbox does not take, or does not expect.
    IF link[3] = 'topic' THEN
        IF EXISTS (SELECT FROM outbox_subscription)
            AND NOT EXISTS (SELECT FROM outbox_subscription AS s WHERE s.event_type = unversioned)
        THEN
            RETURN false;
        END IF;
        RETURN coalesce(
            outbox_expected_since(message, sent.queue, outbox_percent_decode(link[7]), previous_type) <= sent.tried_at,
            false);
    END IF;

    -- A former queue that the inbox has never read was another consumer's. What was sent before its first read
    -- went to an earlier consumer or was lost, and only an operator knows which. An operator cannot say that
    -- of a queue without a name, as from a caller of outbox_receive that passes no eventSourceARN.
    RETURN EXISTS (
        SELECT FROM outbox_reading AS r
        WHERE r.queue = sent.queue AND r.stream = ''
          AND (r.since <= sent.tried_at
               OR EXISTS (SELECT FROM outbox_identity AS i
                          WHERE i.awaits_unread AND sent.queue <> ALL (i.taken_over_queues || ''::text))));
END
$$;

COMMENT ON FUNCTION outbox_lacks_predecessor IS
    'Internal: whether a new message names a predecessor that should have arrived, and has not';

-- A successor names its predecessor, so the inbox needs a note of each message that a repair does not store. Without
-- one, the aggregate would wait at its next message. As for outbox_exclude, the caller first stores the lost ones.
--
-- `discarded_types` has the unversioned type of each message that the inbox would have discarded, and NULL for any
-- other. The result is NULL, and nothing has changed, if the inbox's key is no longer `server_key`.
--
-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_leave_out(
    server_key text, sender text, aggregate_ids text[], outbox_ids bigint[], discarded_types text[])
RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    awaited bigint;
    noted_ids bigint[];
BEGIN
    IF server_key IS DISTINCT FROM outbox_inbox_key() THEN
        RETURN NULL;
    END IF;

    -- This also locks the aggregates, so none of these messages can arrive or become awaited from here on.
    awaited := outbox_exclude(sender, aggregate_ids, outbox_ids);

    WITH noted AS (
        INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state)
        SELECT m.aggregate_id, sender, m.outbox_id, CASE WHEN m.event_type IS NULL THEN 'excluded' ELSE 'discarded' END
        FROM unnest(aggregate_ids, outbox_ids, discarded_types) AS m (aggregate_id, outbox_id, event_type)
        WHERE NOT EXISTS (SELECT FROM outbox_received AS r
                          WHERE (r.aggregate_id, r.source, r.outbox_id) = (m.aggregate_id, sender, m.outbox_id))
        ON CONFLICT DO NOTHING
        RETURNING outbox_id)
    SELECT ARRAY(TABLE noted) INTO noted_ids;

    PERFORM outbox_store_discards(ARRAY(
        SELECT m.event_type FROM unnest(outbox_ids, discarded_types) AS m (outbox_id, event_type)
        WHERE m.outbox_id = ANY (noted_ids) AND m.event_type IS NOT NULL));
    RETURN awaited + cardinality(noted_ids);
END
$$;

COMMENT ON FUNCTION outbox_leave_out IS
    'For a repair: notes that the inbox goes on without these messages, and returns how many of them were open';

-- This function ends an aggregate's wait once it lacks nothing. It puts the late messages before their untried
-- successors, all at once, since placing each on its arrival would move those again and again.
--
-- A late message is admitted if none of its successors was tried. Any other stays a gate, but it too stands
-- before the untried ones, so they never pass it (P10).
--
-- The wait's gate is the first untried successor of any late message. So nothing before that gate has to move, or
-- is read.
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
    SELECT w.message_id INTO gate_id FROM outbox_wait AS w WHERE w.aggregate_id = aggregate;
    IF NOT FOUND OR EXISTS (SELECT FROM outbox_absent AS a WHERE a.aggregate_id = aggregate AND a.state = 'awaited') THEN
        RETURN;
    END IF;

    -- A claim skips these rows, and later finds none under the id that it saw.
    unfinished := ARRAY(
        SELECT o.id FROM outbox AS o
        WHERE (o.aggregate_id, o.id) >= (aggregate, gate_id)
          AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status IN ('pending', 'processing', 'dead')
        ORDER BY o.aggregate_id, o.id LIMIT max_messages + 1 FOR UPDATE);
    IF cardinality(unfinished) > max_messages THEN
        RETURN;
    END IF;
    SELECT coalesce(max(u.id), gate_id - 1) INTO last_tried_row
    FROM unnest(unfinished) AS u (id) WHERE NOT outbox_is_untried(u.id);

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

    -- The first of these messages may have been parked behind a message that now follows it.
    UPDATE outbox AS o SET parked = false, available_at = now()
    WHERE o.parked AND o.id = (
        SELECT h.id FROM outbox AS h
        WHERE (h.aggregate_id, h.id) >= (aggregate, gate_id)
          AND (h.aggregate_id, h.id) <= (aggregate, 9223372036854775807)
          AND h.status IN ('pending', 'processing', 'dead')
        ORDER BY h.aggregate_id, h.id LIMIT 1);
END
$$;

COMMENT ON FUNCTION outbox_place IS
    'Internal: if an aggregate lacks nothing any more, puts its late messages in their places and ends its wait';

-- outbox_follow_links lists the fields of the link. The last two count only if they are well-formed, since a
-- receiver checks no field after the sixth.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_predecessor_sent(link text[], OUT queue text, OUT tried_at timestamptz)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    has_moved CONSTANT boolean := link[3] <> 'topic' AND link[6] = '0' AND link[10] ~ '^[0-9]{1,17}$';
BEGIN
    queue := CASE WHEN has_moved THEN link[9] ELSE link[1] END;
    tried_at := to_timestamp(CASE WHEN has_moved THEN link[10] ELSE link[6] END::bigint / 1000000.0);
END
$$;

COMMENT ON FUNCTION outbox_predecessor_sent IS
    'Internal: the queue through which a link''s predecessor would arrive, and the time of its first try';

-- Without this call, the first arrival sets the time, and an earlier loss looks like another consumer's message.
--
-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_start_reading(queue_name text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    INSERT INTO outbox_reading (queue, stream) VALUES (left(queue_name, 256), '') ON CONFLICT DO NOTHING;
END
$$;

COMMENT ON FUNCTION outbox_start_reading IS
    'Call it before the first receive from a queue. What is sent from then on is meant for this inbox';

-- The inbox's dispatchers then end the open waits, through outbox_place_next. A wait within a run remains, since
-- the queue may have refused that message.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_take_over(queue_name text, operator_name text, why text) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET lock_timeout = '5s' AS $$
DECLARE
    ended_waits bigint;
BEGIN
    UPDATE outbox_identity AS i SET taken_over_queues = i.taken_over_queues || queue_name
    WHERE queue_name <> ALL (i.taken_over_queues);
    IF NOT FOUND THEN
        RETURN 0;
    END IF;

    -- A receiver that has read the former list finishes first.
    PERFORM outbox_receive_lock(has_sourceless => true, has_foreign => false);
    WITH ended AS (
        DELETE FROM outbox_absent AS a WHERE a.state = 'awaited' AND a.unread_queue = queue_name AND NOT a.is_from_run
        RETURNING a.aggregate_id
    )
    SELECT count(DISTINCT e.aggregate_id) INTO ended_waits FROM ended AS e;

    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (coalesce(operator_name, session_user), 'abandon', 'queue', queue_name, why,
            jsonb_build_object('waiting_aggregates', ended_waits), '{"taken_over": true}');
    RETURN ended_waits;
END
$$;

COMMENT ON FUNCTION outbox_take_over IS
    'Declares that an earlier consumer has handled all that was sent to a queue before this inbox first read it. Returns the number of aggregates that waited for such a message';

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
    keeps_excess boolean;
    checked record;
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
    -- A plain INSERT can store a message beyond the limits of SQS, and a handler accepts it. So unless it was
    -- rejected for its contents, or gets another route, only its new parts have to be within those limits.
    keeps_excess := coalesce(message.headers ->> 'outbox:body', 'text') = 'text'
        AND message.error_code IS DISTINCT FROM 'rejected'
        AND coalesce(changes ->> 'aggregate_type', message.aggregate_type) = message.aggregate_type
        AND coalesce(outbox_invalid_part(message.aggregate_type, message.aggregate_id, message.event_type,
                                         message.payload, message.headers, true),
                     (outbox_excess(message.aggregate_type, message.event_type, message.payload,
                                    message.headers, false, NULL)).problem) IS NOT NULL;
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

    -- Without a payload, the contents cannot even be stored.
    IF keeps_excess AND parsed.payload IS NOT NULL THEN
        -- A valid value stands for each part that is unchanged.
        checked := outbox_parse(
            '-', coalesce(changes ->> 'aggregate_id', '-'), coalesce(changes ->> 'event_type', '-'),
            coalesce(changes ->> 'payload', '{}'), changes ->> 'headers', '{}', true,
            is_text OR (changes ->> 'is_text')::boolean);
        excess := outbox_excess('-', '-', checked.payload, checked.headers, false, NULL);
    ELSE
        checked := parsed;
        excess := outbox_excess(message.aggregate_type, message.event_type, message.payload,
                                message.headers, message.ordered AND needs_link, NULL);
    END IF;
    problem := coalesce(
        checked.problem,
        excess.problem || '; correct it with `outbox replace` and ' || excess.options,
        CASE WHEN octet_length(message.payload::text) + octet_length(message.headers::text) > 4190000
             THEN 'it would exceed 4 MiB as JSON: provide a smaller payload' END);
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

    -- SNS puts the sender's attributes inside its envelope, so a message that has some is not one.
    IF (CASE jsonb_typeof(attributes) WHEN 'object' THEN attributes - 'Replayed' = '{}' ELSE true END)
        AND payload #>> '{}' LIKE '%"TopicArn"%'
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
    -- The trace context can differ between two sends of one message, and SNS adds Replayed to one from its archive.
    digest := sha256(convert_to((headers - '{traceparent,tracestate,Replayed}'::text[])::text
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

-- A purge keeps what a schedule lists as missing or has yet to compare, so every login that may purge must be able
-- to read the schedules. It passes its retention, from which `outbox status` later tells what was kept. NULL only reads.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_schedules_for_purge(retention interval)
RETURNS TABLE (inbox_source text, lease_until timestamptz, progress jsonb, expired_before timestamptz)
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    -- Here, current_user is the function's owner.
    caller CONSTANT name := coalesce(nullif(current_setting('role'), 'none'), session_user);
BEGIN
    PERFORM outbox_check_reader();

    IF retention IS NOT NULL THEN
        IF NOT has_table_privilege(caller, 'outbox', 'DELETE') THEN
            RAISE EXCEPTION 'permission denied for table outbox' USING ERRCODE = 'insufficient_privilege';
        END IF;
        -- A purge waits for nobody. The next one notes what this one skips.
        UPDATE outbox_schedule AS s SET expired_before = now() - retention
        WHERE s.key = ANY (ARRAY(SELECT free.key FROM outbox_schedule AS free FOR UPDATE SKIP LOCKED));
    END IF;

    RETURN QUERY
    SELECT s.inbox_source, s.lease_until, s.progress, coalesce(now() - retention, s.expired_before)
    FROM outbox_schedule AS s
    WHERE s.progress IS NOT NULL
    ORDER BY s.key;
END
$$;

COMMENT ON FUNCTION outbox_schedules_for_purge IS
    'Internal: the progress of each scheduled reconciliation, and which messages have outlived the retention';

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

-- P11. `identity` is what a restore does not change. A message that has a cause may be a replay with a new id, so it is
-- known by that cause. Two inboxes are two consumers, and `--apply-again` is a deliberate repeat.
--
-- PostgreSQL inlines this function.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_cause(source text, producer_id text, first_identity jsonb, reapplications integer)
RETURNS text LANGUAGE sql AS $$
    SELECT jsonb_build_object(
        'source', source, 'id', producer_id,
        'identity', jsonb_build_array(
            current_schema(), coalesce(first_identity, jsonb_build_array(source, producer_id)), reapplications),
        'handling', (extract(epoch FROM clock_timestamp()) * 1000000)::bigint)::text
$$;

COMMENT ON FUNCTION outbox_apply_cause IS
    'Internal: the value of the setting outbox.cause while a message is applied';

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_apply_cause, outbox_apply_group, outbox_apply_take_back,
        outbox_declare_handled_types, outbox_expected_since, outbox_leave_out,
        outbox_predecessor_sent, outbox_schedules_for_purge, outbox_source_since, outbox_take_over}';
    replaced CONSTANT name[] := '{
        outbox_apply, outbox_follow_links, outbox_guard_in_time, outbox_had_link_digested,
        outbox_lacks_predecessor, outbox_place, outbox_protect_group, outbox_receive_parse,
        outbox_record_routes, outbox_repaired, outbox_replay_digest, outbox_start_reading,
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

REVOKE ALL ON FUNCTION outbox_apply_cause, outbox_apply_group, outbox_apply_take_back,
    outbox_declare_handled_types, outbox_expected_since, outbox_leave_out, outbox_predecessor_sent,
    outbox_take_over FROM PUBLIC;

GRANT EXECUTE ON FUNCTION outbox_schedules_for_purge, outbox_source_since TO PUBLIC;

-- The role dispatcher can have any prefix, so its privilege on outbox_raise_horizon identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_raise_horizon'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_declare_handled_types TO %s', grantee);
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
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_take_over TO %s', grantee);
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
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_leave_out TO %s', grantee);
    END LOOP;
END
$$;

-- The role handler can have any prefix, so its privilege on outbox_apply identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_apply'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_apply_group, outbox_apply_take_back TO %s', grantee);
    END LOOP;
END
$$;
