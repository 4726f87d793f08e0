-- Records the consumers of direct routes and what each is owed, and counts what an inbox discards. It keeps
-- a provider's unhandled events and changed repeats, lets `outbox status` show each handler's concurrency limit
-- and bottleneck, and stores the kinds of a gate as codes. It neither scans nor rewrites a table.

ALTER TABLE outbox_destination ADD COLUMN handlers jsonb;
COMMENT ON COLUMN outbox_destination.handlers IS
    'For a dispatcher: the concurrency limit of each of its handlers, and what their messages wait for';

-- The codes of the reasons in last_error, separated by commas.
ALTER TYPE outbox_incoming ADD ATTRIBUTE error_code text;

COMMENT ON COLUMN outbox.error_code IS
    'The kind of the last failure, or the kinds of gate that the message was stored with; NULL if there is none, or if an older version wrote it';

-- The consumers of direct routes.
CREATE TABLE outbox_direct_consumer (
    id           integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    inbox        text COLLATE "C" NOT NULL UNIQUE,
    next_name    text COLLATE "C",
    former_name  text COLLATE "C",
    inbox_source text,
    behind_since timestamptz,
    trouble      text,
    turn_of      text,
    turn_until   timestamptz
) WITH (fillfactor = 20);
COMMENT ON TABLE outbox_direct_consumer IS 'The inboxes of direct routes, by the names that routes have for them';
COMMENT ON COLUMN outbox_direct_consumer.next_name IS 'Replaces the name once a dispatcher has it on its route';
COMMENT ON COLUMN outbox_direct_consumer.former_name IS 'Becomes the name again if the route is rolled back';
COMMENT ON COLUMN outbox_direct_consumer.inbox_source IS 'The inbox''s own source, by which a restore recognizes it';
COMMENT ON COLUMN outbox_direct_consumer.behind_since IS 'NULL while the inbox is owed nothing';
COMMENT ON COLUMN outbox_direct_consumer.trouble IS 'Why new messages are owed to it without an attempt';
COMMENT ON COLUMN outbox_direct_consumer.turn_of IS 'The dispatcher that lets it catch up, until turn_until';

CREATE TABLE outbox_direct_route (
    consumer_id    integer NOT NULL REFERENCES outbox_direct_consumer ON DELETE CASCADE,
    aggregate_type text NOT NULL,
    since          timestamptz NOT NULL,
    is_declared    boolean NOT NULL DEFAULT false,
    is_routed      boolean NOT NULL,
    unlisted_since timestamptz,
    unlisted_after bigint NOT NULL DEFAULT 0,
    PRIMARY KEY (consumer_id, aggregate_type)
) WITH (fillfactor = 20);
COMMENT ON TABLE outbox_direct_route IS
    'Which consumer takes the messages of which aggregate type, or with an empty one of all, that were sent since when';
COMMENT ON COLUMN outbox_direct_route.is_declared IS
    '`outbox consumer add` has recorded it. Otherwise a route lease has, and it may have taken earlier messages too';
COMMENT ON COLUMN outbox_direct_route.is_routed IS 'The latest route lease for this type has the inbox';
COMMENT ON COLUMN outbox_direct_route.unlisted_since IS
    'With unlisted_after, a done_at and an id: later messages are owed, and not yet listed in outbox_debt';

CREATE TABLE outbox_debt (
    consumer_id  integer NOT NULL,
    aggregate_id text COLLATE "C" NOT NULL,
    message_id   bigint NOT NULL,
    source       text,
    moved_to     text,
    owed_at      timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (consumer_id, aggregate_id, message_id)
);
CREATE INDEX outbox_debt_oldest ON outbox_debt (consumer_id, owed_at);
COMMENT ON TABLE outbox_debt IS 'The messages that a consumer is owed, until its inbox has committed them';
COMMENT ON COLUMN outbox_debt.source IS 'The source that the message was sent under; NULL if that is unknown';
COMMENT ON COLUMN outbox_debt.moved_to IS 'The source of the shard that its aggregate has moved to since';

ALTER TABLE outbox_destination ADD COLUMN knows_debts boolean NOT NULL DEFAULT false;
COMMENT ON COLUMN outbox_destination.knows_debts IS
    'For a dispatcher: it sends an inbox no message ahead of those that the inbox is owed';

-- The generated part below has the function's body.
CREATE FUNCTION outbox_record_routes() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
REVOKE ALL ON FUNCTION outbox_record_routes FROM PUBLIC;
-- A lease that a dump restores is no news, and the dump has the record too.
CREATE TRIGGER outbox_record_routes AFTER INSERT OR UPDATE OF routes ON outbox_destination
    FOR EACH ROW WHEN (NEW.kind = 'dispatcher' AND NEW.reported_at = now()) EXECUTE FUNCTION outbox_record_routes();

ALTER TABLE outbox_audit
    DROP CONSTRAINT outbox_audit_action_known,
    ADD CONSTRAINT outbox_audit_action_known CHECK (
        action IN ('retry', 'replace', 'skip', 'hold', 'unhold', 'recover', 'source', 'erase', 'resend',
                   'cancel', 'view', 'reapply', 'reschedule', 'repartition', 'acknowledge', 'add', 'remove',
                   'rename', 'unskip')) NOT VALID;

-- Every claim and every purge reads this column, whatever privileges their logins were given.
GRANT SELECT (behind_since) ON outbox_direct_consumer TO PUBLIC;

-- Roles can have any prefix, so a privilege that each has identifies it.
DO $$
DECLARE
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    name text;
    privilege text;
BEGIN
    FOREACH name IN ARRAY ARRAY['outbox_direct_consumer', 'outbox_direct_route', 'outbox_debt'] LOOP
        EXECUTE format('ALTER TABLE %I OWNER TO %s', name, owner);
    END LOOP;
    EXECUTE format('ALTER FUNCTION outbox_record_routes OWNER TO %s', owner);
    FOR privilege, name IN
        SELECT rule.gets, g.grantee::regrole::text
        FROM (VALUES
            ('last_error', 'SELECT', 'SELECT ON outbox_direct_consumer, outbox_direct_route, outbox_debt'),
            ('lease_owner', 'UPDATE', 'UPDATE (inbox_source, trouble, turn_of, turn_until) ON outbox_direct_consumer'),
            ('lease_owner', 'UPDATE', 'UPDATE (owed_at), DELETE ON outbox_debt'),
            ('skip_reason', 'UPDATE', 'UPDATE (owed_at), DELETE ON outbox_debt')
        ) AS rule (on_column, has, gets)
        JOIN pg_class AS c ON c.oid = 'outbox'::regclass
        JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attname = rule.on_column
        CROSS JOIN aclexplode(c.relacl || a.attacl) AS g
        WHERE g.privilege_type = rule.has AND g.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT %s TO %s', privilege, name);
    END LOOP;
END
$$;

-- A type has several rows, so that concurrent stores never wait for each other.
CREATE TABLE outbox_discard (
    event_type text COLLATE "C" NOT NULL,
    slot uuid NOT NULL DEFAULT gen_random_uuid(),
    messages bigint NOT NULL DEFAULT 0,
    first_at timestamptz,
    last_at timestamptz,
    is_acknowledged boolean NOT NULL DEFAULT false,
    PRIMARY KEY (event_type, slot)
);
COMMENT ON TABLE outbox_discard IS
    'The messages that an inbox has discarded, by event type without its version. Sum the rows of a type';

DO $$
DECLARE
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    name text;
    privilege text;
BEGIN
    EXECUTE format('ALTER TABLE outbox_discard OWNER TO %s', owner);
    -- A role that may read or acknowledge gaps may do the same with discards.
    FOR name, privilege IN
        SELECT g.grantee::regrole::text,
               CASE g.privilege_type WHEN 'SELECT' THEN 'SELECT' ELSE 'INSERT (event_type, is_acknowledged)' END
        FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS g
        WHERE c.oid = 'outbox_gap'::regclass AND g.privilege_type IN ('SELECT', 'DELETE')
          AND g.grantee NOT IN (0, owner)
    LOOP
        EXECUTE format('GRANT %s ON outbox_discard TO %s', privilege, name);
    END LOOP;
END
$$;

-- The entry of a new installation's source outlives a test cleaner.
CREATE TRIGGER outbox_audit_keeps_source AFTER DELETE OR TRUNCATE ON outbox_audit
    FOR EACH STATEMENT EXECUTE FUNCTION outbox_audit_is_kept();

-- A provider's events.
ALTER TABLE outbox_received_traits ADD COLUMN external_hash bytea;
COMMENT ON COLUMN outbox_received_traits.external_hash IS
    'For an external event: a hash of its body, with which its repeats are compared';

CREATE TABLE outbox_repeat (
    message_id bigint NOT NULL,
    number     integer NOT NULL,
    deliveries bigint NOT NULL DEFAULT 1,
    last_at    timestamptz NOT NULL DEFAULT now(),
    body_hash  bytea NOT NULL,
    body       text,
    PRIMARY KEY (message_id, number)
);
COMMENT ON TABLE outbox_repeat IS 'The dropped repeats of an external event that had another body, by that body';
COMMENT ON COLUMN outbox_repeat.body IS 'NULL once the message is purged';

CREATE TABLE outbox_unhandled (
    message_id bigint PRIMARY KEY,
    event_type text COLLATE "C" NOT NULL
);
CREATE INDEX outbox_unhandled_type ON outbox_unhandled (event_type, message_id);
COMMENT ON TABLE outbox_unhandled IS
    'The external events that were skipped because their type had no function, until an operator decides';

DO $$
DECLARE
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    name text;
    privilege text;
BEGIN
    EXECUTE format('ALTER TABLE outbox_repeat OWNER TO %s', owner);
    EXECUTE format('ALTER TABLE outbox_unhandled OWNER TO %s', owner);
    -- A role that may read or acknowledge gaps may do the same with these. One that may read replaced contents may
    -- read the bodies.
    FOR privilege, name IN
        SELECT rule.gets, g.grantee::regrole::text
        FROM (VALUES
            ('outbox_gap', 'SELECT', 'SELECT ON outbox_unhandled'),
            ('outbox_gap', 'DELETE', 'DELETE ON outbox_unhandled'),
            ('outbox_gap', 'SELECT', 'SELECT (message_id, number, deliveries, last_at) ON outbox_repeat'),
            ('outbox_replaced', 'SELECT', 'SELECT (body) ON outbox_repeat')
        ) AS rule (on_table, has, gets)
        JOIN pg_class AS c ON c.oid = rule.on_table::regclass
        CROSS JOIN aclexplode(c.relacl) AS g
        WHERE g.privilege_type = rule.has AND g.grantee NOT IN (0, owner)
    LOOP
        EXECUTE format('GRANT %s TO %s', privilege, name);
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

-- A test cleaner that disables triggers empties the audit log too. Then only a running dispatcher knows the
-- source that was drawn, so a key is trusted if its message is in flight here.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_lost_source(key text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    parts CONSTANT text[] :=
        regexp_match(key COLLATE "C", '^([0-9a-f]{12})-([0-9]{1,18})(?:-r[0-9]{1,9})?$');
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_audit AS a WHERE a.kind = 'outbox' AND a.action = 'source')
        AND EXISTS (SELECT FROM outbox AS o WHERE o.id = parts[2]::bigint AND o.status = 'processing')
    THEN
        RETURN parts[1];
    END IF;
    RETURN outbox_audited_source();
END
$$;

COMMENT ON FUNCTION outbox_apply_lost_source IS
    'Internal: the source that a key must have if outbox_identity is empty';

-- Dispatchers without the inbox on their route need not know of it: the first one that has it lists
-- what they have sent. Repeating a call changes nothing, and neither does a later start.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_add_consumer(
    inbox_name text, type_names text[], start timestamptz, operator_name text, why text)
RETURNS text[] LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    consumer integer;
    added text[];
BEGIN
    LOCK TABLE outbox_direct_route IN SHARE ROW EXCLUSIVE MODE;
    SELECT c.id INTO consumer FROM outbox_direct_consumer AS c
    WHERE inbox_name IN (c.inbox, c.next_name)
    ORDER BY c.inbox = inbox_name DESC;
    added := ARRAY(
        SELECT DISTINCT t.name FROM unnest(type_names) AS t (name)
        WHERE NOT EXISTS (SELECT FROM outbox_direct_route AS r
                          WHERE r.consumer_id = consumer AND r.aggregate_type IN (t.name, '') AND r.since <= start)
        ORDER BY t.name);
    IF added = '{}' THEN
        RETURN added;
    ELSIF consumer IS NULL THEN
        INSERT INTO outbox_direct_consumer (inbox) VALUES (inbox_name) RETURNING id INTO consumer;
    END IF;
    PERFORM outbox_fall_behind(c.inbox) FROM outbox_direct_consumer AS c WHERE c.id = consumer;
    INSERT INTO outbox_direct_route (consumer_id, aggregate_type, since, is_declared, is_routed, unlisted_since)
    SELECT consumer, unnest(added), start, true, false, start
    ON CONFLICT (consumer_id, aggregate_type) DO UPDATE
    SET since = start, is_declared = true, unlisted_since = start, unlisted_after = 0;
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (operator_name, 'add', 'queue', inbox_name, why, '{}',
            jsonb_build_object('aggregate_types', added, 'since', start));
    RETURN added;
END
$$;

COMMENT ON FUNCTION outbox_add_consumer IS
    'For `outbox consumer add`: an inbox takes the messages of these types that were sent since a time';

-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_aggregate_is_owed(aggregate text) RETURNS boolean
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_direct_consumer AS c WHERE c.behind_since IS NOT NULL) THEN
        RETURN false;
    END IF;
    RETURN EXISTS (SELECT FROM outbox_owed(ARRAY(
        SELECT o.id FROM outbox AS o
        WHERE o.aggregate_id = aggregate COLLATE "C" AND o.status LIKE 'done')));
END
$$;

COMMENT ON FUNCTION outbox_aggregate_is_owed IS
    'For `outbox move`: whether an inbox is still owed a message of this aggregate';

-- If a route had the new name before the operator renamed the consumer, it has a record under both.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_complete_rename(consumer integer) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    renamed outbox_direct_consumer;
    second outbox_direct_consumer;
BEGIN
    SELECT * INTO renamed FROM outbox_direct_consumer AS c WHERE c.id = consumer FOR UPDATE;
    SELECT * INTO second FROM outbox_direct_consumer AS c WHERE c.inbox = renamed.next_name FOR UPDATE;
    IF FOUND THEN
        INSERT INTO outbox_direct_route AS r
            (consumer_id, aggregate_type, since, is_declared, is_routed, unlisted_since)
        SELECT consumer, s.aggregate_type, s.since, s.is_declared, s.is_routed, s.unlisted_since
        FROM outbox_direct_route AS s
        WHERE s.consumer_id = second.id
        ON CONFLICT (consumer_id, aggregate_type) DO UPDATE
        SET is_routed = excluded.is_routed, since = least(r.since, excluded.since),
            unlisted_since = least(r.unlisted_since, excluded.unlisted_since), unlisted_after = 0;
        INSERT INTO outbox_debt (consumer_id, aggregate_id, message_id, source, moved_to, owed_at)
        SELECT consumer, d.aggregate_id, d.message_id, d.source, d.moved_to, d.owed_at
        FROM outbox_debt AS d
        WHERE d.consumer_id = second.id
        ON CONFLICT DO NOTHING;
        DELETE FROM outbox_debt AS d WHERE d.consumer_id = second.id;
        DELETE FROM outbox_direct_consumer AS c WHERE c.id = second.id;
    END IF;
    UPDATE outbox_direct_consumer AS c
    SET inbox = c.next_name, next_name = NULL, former_name = c.inbox,
        behind_since = least(c.behind_since, second.behind_since)
    WHERE c.id = consumer;
    -- A hold on the former name would stop nothing.
    UPDATE outbox_hold AS h SET name = renamed.next_name
    WHERE (h.kind, h.name) = ('queue', renamed.inbox)
      AND NOT EXISTS (SELECT FROM outbox_hold AS o WHERE (o.kind, o.name) = ('queue', renamed.next_name));
END
$$;

COMMENT ON FUNCTION outbox_complete_rename IS 'Internal: gives a consumer the name that routes use from now on';

-- Execute: public
CREATE OR REPLACE FUNCTION outbox_dispatcher_without_debts(inbox_name text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path FROM CURRENT AS $$
BEGIN
    RETURN (SELECT min(d.reported_by)
            FROM outbox_destination AS d
            CROSS JOIN outbox_route_inboxes(d.routes) AS r
            WHERE d.kind = 'dispatcher' AND d.routes_until > now() AND NOT d.knows_debts
              AND r.inbox = inbox_name);
END
$$;

COMMENT ON FUNCTION outbox_dispatcher_without_debts IS
    'Internal: a running dispatcher that would send this inbox new messages ahead of those it is owed, or NULL';

-- Whoever records debts has a lock on the consumer. The second statement sees what they have committed.
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_end_catch_up(consumer integer) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    PERFORM FROM outbox_direct_consumer AS c WHERE c.id = consumer FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    UPDATE outbox_direct_consumer AS c SET behind_since = NULL, trouble = NULL, turn_until = NULL
    WHERE c.id = consumer AND c.behind_since IS NOT NULL
      AND NOT EXISTS (SELECT FROM outbox_debt AS d WHERE d.consumer_id = consumer)
      AND NOT EXISTS (SELECT FROM outbox_direct_route AS r
                      WHERE r.consumer_id = consumer AND r.unlisted_since IS NOT NULL);
    RETURN FOUND;
END
$$;

COMMENT ON FUNCTION outbox_end_catch_up IS
    'Internal: clears the mark of a consumer that is behind, if it is owed nothing any more';

-- The lock keeps outbox_end_catch_up from clearing the mark before the caller's debts are visible. The
-- update waits for the lease of an older dispatcher that is being written, and so the next statement sees it.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_fall_behind(inbox_name text) RETURNS integer LANGUAGE plpgsql AS $$
DECLARE
    consumer integer;
    dispatcher text;
BEGIN
    SELECT c.id INTO consumer FROM outbox_direct_consumer AS c WHERE c.inbox = inbox_name FOR KEY SHARE;
    IF NOT FOUND THEN
        RAISE EXCEPTION '% is not a recorded consumer: see `outbox consumer list`', inbox_name
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    UPDATE outbox_direct_consumer AS c SET behind_since = now()
    WHERE c.id = consumer AND c.behind_since IS NULL;
    IF FOUND THEN
        dispatcher := outbox_dispatcher_without_debts(inbox_name);
    END IF;
    IF dispatcher IS NOT NULL THEN
        RAISE EXCEPTION '% cannot catch up separately while dispatcher % sends to it: upgrade that '
            'dispatcher to 0.6.0', inbox_name, dispatcher USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN consumer;
END
$$;

COMMENT ON FUNCTION outbox_fall_behind IS
    'Internal: marks a consumer as behind, which must precede its debts, and returns its id';

-- The debts of a consumer that is gone count for nothing. They can be many, so they are deleted separately.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_forget_routes(consumer integer, type_names text[], operator_name text, why text)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM outbox_direct_route AS r WHERE r.consumer_id = consumer AND r.aggregate_type = ANY (type_names);
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    SELECT operator_name, 'remove', 'queue', c.inbox, why,
           jsonb_build_object('aggregate_types', type_names, 'behind_since', c.behind_since), '{}'
    FROM outbox_direct_consumer AS c
    WHERE c.id = consumer;
    DELETE FROM outbox_direct_consumer AS c
    WHERE c.id = consumer AND NOT EXISTS (SELECT FROM outbox_direct_route AS r WHERE r.consumer_id = consumer);
END
$$;

COMMENT ON FUNCTION outbox_forget_routes IS
    'Internal: removes aggregate types from a consumer, and the consumer with its last one, and audits that';

-- A held inbox is owed its messages while the others get them (P12). So its route stops only if all of
-- its inboxes are held, or if nothing can be owed.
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
        HAVING bool_and(is_held) OR bool_or(is_held AND outbox_dispatcher_without_debts(r.inbox) IS NOT NULL));
END
$$;

COMMENT ON FUNCTION outbox_held_routes IS 'Internal: the direct routes that holds on their inboxes stop';

-- A hold on a route's whole name, such as inbox:a+inbox:b, holds each of its inboxes.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_inbox_is_held(inbox text) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path FROM CURRENT AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM outbox_hold AS h
        WHERE h.kind = 'queue' AND h.name > 'inbox:' AND h.name < 'inbox;'
          AND inbox COLLATE "C" = ANY (string_to_array(h.name, '+')));
END
$$;

COMMENT ON FUNCTION outbox_inbox_is_held IS 'Internal: whether an operator holds an inbox of a direct route';

-- Taking an inbox off a route removes it, unless that could be a mistake that loses messages: it is
-- owed some, or an operator has added it. Then it is owed all that it misses from now on.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_leave_route(consumer integer, type_name text, dispatcher text)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    leaving outbox_direct_consumer;
BEGIN
    SELECT * INTO leaving FROM outbox_direct_consumer AS c WHERE c.id = consumer FOR UPDATE;
    UPDATE outbox_direct_route AS r SET is_routed = false, unlisted_since = coalesce(r.unlisted_since, now())
    WHERE (r.consumer_id, r.aggregate_type) = (consumer, type_name)
      AND (r.is_declared OR leaving.behind_since IS NOT NULL);
    IF FOUND THEN
        UPDATE outbox_direct_consumer AS c SET behind_since = coalesce(c.behind_since, now()) WHERE c.id = consumer;
    ELSE
        PERFORM outbox_forget_routes(consumer, ARRAY[type_name], dispatcher, 'it is no longer on the route');
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_leave_route IS 'Internal: a leased route of this type no longer has this consumer';

-- Only a dispatcher that has the inbox on its leased route may call this. No other sends the type by
-- then, but a message that another has claimed can still become done behind the position. So those
-- that are processing are listed too.
--
-- Execute: dispatcher, operator
CREATE OR REPLACE FUNCTION outbox_list_debts(consumer integer, max_rows integer) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    route outbox_direct_route;
    behind timestamptz;
    last record;
BEGIN
    LOCK TABLE outbox_direct_route IN SHARE ROW EXCLUSIVE MODE;
    SELECT * INTO route FROM outbox_direct_route AS r
    WHERE r.consumer_id = consumer AND r.is_routed AND r.unlisted_since IS NOT NULL
    LIMIT 1;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    SELECT c.behind_since INTO behind FROM outbox_direct_consumer AS c WHERE c.id = consumer;

    WITH page AS MATERIALIZED (
        SELECT o.id, o.aggregate_id, o.aggregate_type, o.created_at, o.done_at, o.skip_reason
        FROM outbox AS o
        WHERE o.status = 'done' AND (o.done_at, o.id) > (route.unlisted_since, route.unlisted_after)
        ORDER BY o.done_at, o.id
        LIMIT max_rows
    ), listed AS (
        INSERT INTO outbox_debt (consumer_id, aggregate_id, message_id, source, moved_to, owed_at)
        SELECT consumer, m.aggregate_id, m.id,
               (SELECT p.source FROM outbox_source_period AS p
                WHERE m.done_at BETWEEN p.started_at AND p.ends_at
                ORDER BY p.started_at DESC LIMIT 1),
               (SELECT e.after ->> 'moved_to' FROM outbox_audit AS e
                WHERE e.kind = 'aggregate' AND e.name = m.aggregate_id AND e.action = 'hold'
                  AND e.after ? 'moved_to' AND e.answered_at >= m.created_at
                -- Plain `e.id` could select a scan of the primary key.
                ORDER BY e.id + 0 LIMIT 1),
               greatest(behind, coalesce(m.done_at, now()))
        FROM (TABLE page
              UNION ALL
              SELECT o.id, o.aggregate_id, o.aggregate_type, o.created_at, NULL, NULL
              FROM outbox AS o
              WHERE o.status = 'processing') AS m
        WHERE route.aggregate_type IN ('', m.aggregate_type) AND m.skip_reason IS NULL
        ORDER BY m.aggregate_id, m.id
        ON CONFLICT DO NOTHING
    )
    SELECT p.done_at, p.id INTO last FROM page AS p ORDER BY p.done_at, p.id OFFSET max_rows - 1;

    -- A short page has no such row, and ends the listing.
    UPDATE outbox_direct_route AS r SET unlisted_since = last.done_at, unlisted_after = coalesce(last.id, 0)
    WHERE (r.consumer_id, r.aggregate_type) = (consumer, route.aggregate_type);
END
$$;

COMMENT ON FUNCTION outbox_list_debts IS
    'Internal: records debts for the next messages that were sent while a consumer was on no route';

-- `troubles` says why each inbox has not taken the messages. It is NULL for one that was not tried.
--
-- Execute: dispatcher, operator
CREATE OR REPLACE FUNCTION outbox_owe(
    inboxes text[], troubles text[], aggregate_ids text[], message_ids bigint[], source_name text)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    missed record;
    consumer integer;
BEGIN
    -- The caller's lane continues after the commit, and no crash may take the debts back (P12).
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    FOR missed IN SELECT * FROM unnest(inboxes, troubles) AS m (inbox, trouble) ORDER BY m.inbox COLLATE "C" LOOP
        consumer := outbox_fall_behind(missed.inbox);
        UPDATE outbox_direct_consumer AS c SET trouble = missed.trouble
        WHERE c.id = consumer AND c.trouble IS NULL AND missed.trouble IS NOT NULL;
        INSERT INTO outbox_debt (consumer_id, aggregate_id, message_id, source)
        SELECT consumer, m.aggregate_id, m.id, source_name
        FROM unnest(aggregate_ids, message_ids) AS m (aggregate_id, id)
        ORDER BY m.aggregate_id COLLATE "C", m.id
        ON CONFLICT DO NOTHING;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_owe IS 'Internal: records that these inboxes are owed these messages';

-- Execute: dispatcher, operator, reader, housekeeper
CREATE OR REPLACE FUNCTION outbox_owed(ids bigint[]) RETURNS TABLE (message_id bigint, inbox text)
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN QUERY
    SELECT m.id, c.inbox COLLATE "default"
    FROM outbox_direct_consumer AS c
    CROSS JOIN unnest(ids) AS wanted (id)
    CROSS JOIN LATERAL (SELECT o.id, o.aggregate_id, o.aggregate_type, o.done_at, o.skip_reason
                        FROM outbox AS o WHERE o.id = wanted.id LIMIT 1) AS m
    WHERE c.behind_since IS NOT NULL AND m.done_at IS NOT NULL AND m.skip_reason IS NULL
      AND EXISTS (
          SELECT FROM outbox_debt AS d
          WHERE (d.consumer_id, d.aggregate_id, d.message_id) = (c.id, m.aggregate_id, m.id)
          UNION ALL
          SELECT FROM outbox_direct_route AS r
          WHERE r.consumer_id = c.id AND r.aggregate_type IN ('', m.aggregate_type)
            AND (m.done_at, m.id) > (r.unlisted_since, r.unlisted_after));
END
$$;

COMMENT ON FUNCTION outbox_owed IS 'Those of these done messages that an inbox is still owed, with its name';

-- It runs with every route lease, before its dispatcher claims, and also for older dispatchers. Every
-- change of the record takes the same table lock, which readers do not wait for.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_record_routes() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    inboxes CONSTANT text[] := ARRAY(SELECT r.inbox FROM outbox_route_inboxes(NEW.routes) AS r);
    route record;
    behind text;
BEGIN
    IF inboxes = '{}' AND NOT EXISTS (SELECT FROM outbox_direct_consumer) THEN
        RETURN NULL;
    END IF;
    LOCK TABLE outbox_direct_route IN SHARE ROW EXCLUSIVE MODE;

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
            PERFORM outbox_leave_route(route.consumer_id, route.aggregate_type, NEW.reported_by);
        ELSE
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

    IF NOT NEW.knows_debts THEN
        -- The lock waits for an inbox that is falling behind, and lets one that does so later see this lease.
        PERFORM FROM outbox_direct_consumer AS c WHERE c.inbox = ANY (inboxes) ORDER BY c.inbox FOR SHARE;
        SELECT min(c.inbox) INTO behind FROM outbox_direct_consumer AS c
        WHERE c.inbox = ANY (inboxes) AND c.behind_since IS NOT NULL;
    END IF;
    IF behind IS NOT NULL THEN
        RAISE EXCEPTION '% is owed messages, which this version would overtake: run 0.6.0 or later until '
            '`outbox consumer list` shows that it has caught up', behind
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_record_routes IS
    'Internal: keeps the record of consumers in step with the routes that dispatchers lease';

-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_remove_consumer(
    inbox_name text, type_names text[], operator_name text, why text)
RETURNS text[] LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    consumer outbox_direct_consumer;
    removed text[];
    dispatcher text;
BEGIN
    LOCK TABLE outbox_direct_route IN SHARE ROW EXCLUSIVE MODE;
    SELECT * INTO consumer FROM outbox_direct_consumer AS c
    WHERE inbox_name IN (c.inbox, c.next_name)
    ORDER BY c.inbox = inbox_name DESC
    LIMIT 1
    FOR UPDATE;
    removed := ARRAY(
        SELECT r.aggregate_type FROM outbox_direct_route AS r
        WHERE r.consumer_id = consumer.id AND r.aggregate_type = ANY (type_names)
        ORDER BY r.aggregate_type);
    -- Its next lease would record the inbox again, without what it was owed.
    SELECT min(d.reported_by) INTO dispatcher
    FROM outbox_destination AS d
    CROSS JOIN unnest(removed) AS t (name)
    WHERE d.kind = 'dispatcher' AND d.routes_until > now()
      AND outbox_route_reaches(d.routes, t.name, consumer.inbox);
    IF dispatcher IS NOT NULL THEN
        RAISE EXCEPTION 'dispatcher % still sends to %: take the inbox off the route, and replace the '
            'dispatchers first', dispatcher, consumer.inbox USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF removed <> '{}' THEN
        PERFORM outbox_forget_routes(consumer.id, removed, operator_name, why);
    END IF;
    RETURN removed;
END
$$;

COMMENT ON FUNCTION outbox_remove_consumer IS
    'For `outbox consumer remove`: an inbox no longer takes these aggregate types';

-- Dispatchers know a consumer by the name on their route. So the record keeps its name until a route
-- with the new one is leased.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_rename_consumer(old_name text, new_name text, operator_name text, why text)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    former outbox_direct_consumer;
    is_recorded_anew boolean;
BEGIN
    LOCK TABLE outbox_direct_route IN SHARE ROW EXCLUSIVE MODE;
    SELECT * INTO former FROM outbox_direct_consumer AS c WHERE c.inbox = old_name;
    is_recorded_anew := EXISTS (SELECT FROM outbox_direct_consumer AS c WHERE c.inbox = new_name);
    IF former.id IS NULL AND NOT is_recorded_anew THEN
        RAISE EXCEPTION '% is not a recorded consumer: see `outbox consumer list`', old_name
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF is_recorded_anew
        AND EXISTS (SELECT FROM outbox_direct_route AS r WHERE r.consumer_id = former.id AND r.is_routed)
    THEN
        RAISE EXCEPTION '% and % are two consumers: choose another name, or remove one', old_name, new_name
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    UPDATE outbox_direct_consumer AS c SET next_name = new_name WHERE c.id = former.id;
    IF FOUND AND is_recorded_anew THEN
        PERFORM outbox_fall_behind(new_name);
        PERFORM outbox_complete_rename(former.id);
    END IF;
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (operator_name, 'rename', 'queue', new_name, why,
            jsonb_build_object('name', old_name), jsonb_build_object('name', new_name));
END
$$;

COMMENT ON FUNCTION outbox_rename_consumer IS
    'For `outbox consumer rename`: the record of an inbox, and what it is owed, follow it to a new name';

-- Execute: public
CREATE OR REPLACE FUNCTION outbox_route_inboxes(routes jsonb)
RETURNS TABLE (aggregate_type text, destination text, inbox text) LANGUAGE plpgsql IMMUTABLE ROWS 3 AS $$
BEGIN
    RETURN QUERY
    SELECT r.key, r.value, unnest(string_to_array(r.value, '+'))
    FROM jsonb_each_text(routes) AS r
    WHERE starts_with(r.value, 'inbox:');
END
$$;

COMMENT ON FUNCTION outbox_route_inboxes IS
    'Internal: each inbox of the direct routes in a map from aggregate types to destinations';

-- The aggregate type '' stands for all. As a key, it stands for those without a key of their own.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_route_reaches(routes jsonb, aggregate_type text, inbox text)
RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN (SELECT bool_and(inbox = ANY (string_to_array(r.value, '+')))
            FROM jsonb_each_text(routes) AS r
            WHERE aggregate_type IN (r.key, '') OR r.key = '' AND NOT routes ? aggregate_type);
END
$$;

COMMENT ON FUNCTION outbox_route_reaches IS
    'Internal: whether these routes send an aggregate type to an inbox; NULL if they send it nowhere';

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
    error text;
    codes text;
    new_id bigint;
    application name;
    setting text;
BEGIN
    parsed := outbox_parse(
        aggregate_type COLLATE "default", coalesce(key, CASE WHEN NOT is_ordered THEN 'no-key' END),
        event_type, payload, headers, '{}', is_ordered, is_text);
    error := 'InvalidContent: ' || coalesce(
        left(problem, 400) || '; correct it with `outbox replace` and --payload-file'
            || CASE WHEN key IS NULL AND is_ordered THEN ' and --set-aggregate-id' ELSE '' END,
        parsed.problem);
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

-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_receive_event(
    source text, id text, aggregate_type text, aggregate_id text, event_type text, body text)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN outbox_store_event(source, id, aggregate_type, aggregate_id, event_type, body) IS NOT NULL;
END
$$;

COMMENT ON FUNCTION outbox_receive_event IS
    'Stores an event from outside in an inbox. Returns false for a repeat of its source and id';

-- The event is done before any dispatcher can see it, so it delays nothing. One with a reused id stays a gate:
-- `outbox unskip` would otherwise apply it without that decision.
--
-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_receive_unhandled_event(
    source text, id text, aggregate_type text, aggregate_id text, event_type text, body text)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    stored_id CONSTANT bigint :=
        outbox_store_event(source, id, aggregate_type, aggregate_id, event_type, body);
BEGIN
    IF stored_id IS NULL THEN
        RETURN false;
    END IF;
    UPDATE outbox AS o SET status = 'done', done_at = now(), skip_reason = 'its event type had no function'
    WHERE o.id = stored_id AND o.status = 'pending';
    IF FOUND THEN
        INSERT INTO outbox_unhandled (message_id, event_type) VALUES (stored_id, event_type);
    END IF;
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_receive_unhandled_event IS
    'Like outbox_receive_event, for a type without a function: stores it as skipped, for `outbox unskip`';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_event(
    source text, id text, aggregate_type text, aggregate_id text, event_type text, body text)
RETURNS bigint LANGUAGE plpgsql AS $$
<<event>>
DECLARE
    problem CONSTANT text := CASE
        WHEN num_nulls(source, id, aggregate_type, aggregate_id, event_type, body) > 0
        THEN 'an argument is NULL: provide a value for each'
        WHEN length(source) > 100 OR source COLLATE "C" !~ '^[A-Za-z0-9_.-]+$'
        THEN 'the source is invalid: name the provider with up to 100 letters, digits, _, . and -'
        -- What a missing field becomes in a template would make all events repeats of the first.
        WHEN length(id) > 128 OR btrim(id) IN ('', 'null', 'undefined', 'None', '<nil>')
        THEN 'the id is missing or too long: pass the provider''s id of the event, up to 128 characters'
        WHEN '' IN (aggregate_type, aggregate_id, event_type)
          OR greatest(length(aggregate_type), length(aggregate_id), length(event_type)) > 256
        THEN 'a type or the aggregate id is empty or too long: use 1 to 256 characters'
        WHEN octet_length(body) > 1048576
        THEN 'the body exceeds 1 MiB: store it elsewhere, and pass a reference' END;
    digest bytea;
    is_new boolean;
    message_id bigint;
BEGIN
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'invalid_parameter_value';
    END IF;
    -- The digest leaves the body out, since a provider's retry can have a new delivery counter.
    digest := sha256(convert_to(jsonb_build_array(source, aggregate_type, event_type)::text,
                                getdatabaseencoding()));
    SELECT s.stored + s.gated > 0 INTO is_new FROM outbox_store(
        ARRAY[source], ARRAY[id], '{NULL}', ARRAY[aggregate_type], ARRAY[aggregate_id], ARRAY[event_type],
        ARRAY[body], ARRAY['{}'::jsonb], are_external => true, digests => ARRAY[digest]) AS s;

    -- An erased event has no digest, so nothing of its repeats is kept. OFFSET 0 selects the index by id.
    SELECT known.message_id INTO message_id
    FROM (SELECT r.* FROM outbox_received AS r WHERE r.producer_id = id OFFSET 0) AS known
    WHERE (known.source, known.aggregate_id, known.digest)
        = (outbox_store_event.source, outbox_store_event.aggregate_id, event.digest)
    ORDER BY known.message_id DESC LIMIT 1;
    IF is_new THEN
        UPDATE outbox_received_traits AS t SET external_hash = sha256(convert_to(body, getdatabaseencoding()))
        WHERE t.message_id = event.message_id;
        RETURN message_id;
    ELSIF message_id IS NOT NULL THEN
        PERFORM outbox_store_repeat(message_id, body);
    END IF;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_store_event IS
    'Internal: validates and stores an external event. Returns its row id, or NULL for a repeat';

-- Two deliveries of one id can name different aggregates, whose guards do not keep them apart. An INSERT
-- waits for the transaction that has inserted the same key, even if that has deleted it again. So this is a
-- lock that leaves no row, and of which a transaction can take any number, unlike advisory locks.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_lock_ids(messages outbox_incoming[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    keys CONSTANT text[] := ARRAY(
        SELECT DISTINCT format('the id %s/%s', m.source, m.producer_id) COLLATE "C"
        FROM unnest(messages) AS m ORDER BY 1);
BEGIN
    INSERT INTO outbox_guard (aggregate_id) SELECT unnest(keys) ON CONFLICT (aggregate_id) DO NOTHING;
    DELETE FROM outbox_guard AS g WHERE g.aggregate_id = ANY (keys);
END
$$;

COMMENT ON FUNCTION outbox_store_lock_ids IS
    'Internal: waits for other transactions that store external events with these ids';

-- The caller has the guard of the event's aggregate, so its repeats come one at a time.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_repeat(original_id bigint, repeated_body text) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    -- Any further body takes the last place, so the first ones and the latest are kept.
    max_bodies CONSTANT integer := 10;
    hash CONSTANT bytea := sha256(convert_to(repeated_body, getdatabaseencoding()));
    stored_hash bytea;
    is_purged boolean;
    place integer;
BEGIN
    -- An erasure or a purge of the record waits for this transaction, and then deletes the repeat too.
    PERFORM FROM outbox_received AS r WHERE r.message_id = original_id AND r.digest IS NOT NULL FOR SHARE;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    SELECT sha256(convert_to(o.payload #>> '{}', getdatabaseencoding())) INTO stored_hash
    FROM outbox AS o WHERE o.id = original_id;
    is_purged := NOT FOUND;
    -- Only an event from before schema 43 has no hash of the body that it came with.
    stored_hash := coalesce(
        (SELECT t.external_hash FROM outbox_received_traits AS t WHERE t.message_id = original_id),
        stored_hash);
    IF (hash <> stored_hash) IS NOT TRUE THEN
        RETURN;
    END IF;

    SELECT coalesce(min(p.number) FILTER (WHERE p.body_hash = hash), least(count(*) + 1, max_bodies))
    INTO place FROM outbox_repeat AS p WHERE p.message_id = original_id;
    -- No body outlives the retention of its message.
    INSERT INTO outbox_repeat AS p (message_id, number, body_hash, body)
    VALUES (original_id, place, hash, CASE WHEN NOT is_purged THEN repeated_body END)
    ON CONFLICT (message_id, number) DO UPDATE
    SET deliveries = p.deliveries + 1, last_at = now(), body_hash = excluded.body_hash, body = excluded.body;
END
$$;

COMMENT ON FUNCTION outbox_store_repeat IS
    'Internal: counts a dropped repeat of an external event, and keeps its body, if that differs';

-- It runs as the owner, so that no policy can hide an event from a purge.
--
-- Execute: dispatcher, operator, reader, housekeeper
CREATE OR REPLACE FUNCTION outbox_unhandled_among(ids bigint[]) RETURNS bigint[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN ARRAY(SELECT u.message_id FROM outbox_unhandled AS u WHERE u.message_id = ANY (ids));
END
$$;

COMMENT ON FUNCTION outbox_unhandled_among IS
    'Those of the ids that are unhandled events, which no operator has unskipped or acknowledged';

-- A done message is never reopened, since later ones may have passed it. Its record stays, so the provider's
-- repeats are still dropped. The copy has an id of its own, so nothing else would compare it with other
-- messages: it is a gate if the event arrived as one, or if another message has the event's id.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_unskip(
    wanted bigint, operator_name text, why text, OUT obstacle text, OUT copy_id bigint, OUT is_gate boolean)
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
    m outbox;
    gate record;
BEGIN
    SELECT * INTO m FROM outbox AS o WHERE o.id = wanted FOR UPDATE;
    -- A handler that had the message when it was skipped can still commit.
    IF m.skip_reason IS NOT NULL AND m.lease_version > 0 THEN
        PERFORM pg_advisory_xact_lock(outbox_apply_lock(m.aggregate_id));
    END IF;
    obstacle := outbox_unskip_obstacle(wanted);
    IF obstacle IS NOT NULL THEN
        RETURN;
    END IF;
    copy_id := outbox_append_copy(m, wanted);

    IF m.lease_version = 0 AND m.last_error IS NOT NULL THEN
        SELECT m.error_code AS code, m.last_error AS error INTO gate;
    ELSE
        -- OFFSET 0 selects the index by id.
        SELECT 'ConflictingId' AS code,
               format('ConflictingId: message %s has the same producer''s id as the skipped message %s; '
                      'compare the two: retry admits it, skip dismisses it', other.message_id, wanted) AS error
        INTO gate
        FROM outbox_received AS own CROSS JOIN LATERAL (
            SELECT r.* FROM outbox_received AS r WHERE r.producer_id = own.producer_id OFFSET 0) AS other
        WHERE own.message_id = wanted AND other.message_id <> wanted AND other.source = own.source
        ORDER BY other.message_id LIMIT 1;
    END IF;
    is_gate := gate.error IS NOT NULL;
    IF is_gate THEN
        UPDATE outbox AS o
        SET status = 'dead', died_at = now(), newest_at_death = 0, error_code = gate.code, last_error = gate.error
        WHERE o.id = copy_id AND o.status = 'pending' AND o.lease_version = 0
        RETURNING o.id INTO STRICT copy_id;
    END IF;

    UPDATE outbox AS o SET skip_reason = format('unskipped as message %s', copy_id)
    WHERE o.id = wanted AND o.status = 'done' AND o.lease_version = m.lease_version
    RETURNING o.id INTO STRICT wanted;
    DELETE FROM outbox_unhandled AS u WHERE u.message_id = wanted;
    INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
    VALUES (operator_name, 'unskip', 'message', wanted::text, m.aggregate_id, why,
            jsonb_build_object('status', m.status, 'attempts', m.attempts, 'skip_reason', m.skip_reason),
            jsonb_build_object('status', m.status, 'copy_id', copy_id));
END
$$;

COMMENT ON FUNCTION outbox_unskip IS
    'For `outbox unskip`: appends a copy of a skipped event that no outbox could send again';

-- Execute: dispatcher, operator, reader
CREATE OR REPLACE FUNCTION outbox_unskip_obstacle(wanted bigint) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    m record;
BEGIN
    SELECT o.skip_reason, o.size_bytes, o.headers ->> 'outbox:body' AS body INTO m
    FROM outbox AS o WHERE o.id = wanted;
    RETURN CASE
        WHEN NOT FOUND THEN 'purged'
        WHEN m.skip_reason IS NULL THEN 'not_skipped'
        WHEN NOT EXISTS (SELECT FROM outbox_received AS r WHERE r.message_id = wanted AND r.outbox_id IS NULL)
        THEN 'of_an_outbox'
        WHEN EXISTS (SELECT FROM outbox_audit AS a
                     WHERE a.kind = 'message' AND a.name = wanted::text AND a.after ? 'copy_id')
        THEN 'copied'
        WHEN EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = wanted) THEN 'applied'
        WHEN m.body IN ('erased', 'invalid') OR m.size_bytes > 4194000 THEN 'no_contents' END;
END
$$;

COMMENT ON FUNCTION outbox_unskip_obstacle IS
    'Internal: why `outbox unskip` would refuse a message, or NULL';

-- This stands in for a lost row of outbox_identity. An installation from before schema 43 has no audit entry
-- unless its source was changed.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_audited_source() RETURNS text LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
BEGIN
    RETURN coalesce(
        (SELECT a.after ->> 'source' FROM outbox_audit AS a
         WHERE a.kind = 'outbox' AND a.action = 'source' ORDER BY a.id DESC LIMIT 1),
        outbox_location());
END
$$;

COMMENT ON FUNCTION outbox_audited_source IS
    'The source that `outbox migrate` would restore: the last audited one, or else the location';

-- This trigger function keeps the audit log from being changed or emptied. With row_security off, a
-- policy that would hide entries raises an error instead.
--
-- A test cleaner must be able to empty a new installation, whose log has only the entry of its source. So
-- that statement succeeds, and the entry is put back after it.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_audit_is_kept() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET row_security = off AS $$
DECLARE
    -- One TRUNCATE can empty the logs of several schemas.
    kept CONSTANT text := 'outbox.audit_' || TG_RELID;
BEGIN
    IF TG_WHEN = 'AFTER' THEN
        INSERT INTO outbox_audit OVERRIDING SYSTEM VALUE
        SELECT * FROM jsonb_populate_recordset(NULL::outbox_audit, nullif(current_setting(kept, true), '')::jsonb)
        ON CONFLICT (id) DO NOTHING;
        RETURN NULL;
    ELSIF TG_OP = 'UPDATE' OR EXISTS (SELECT FROM outbox_audit AS a WHERE (a.action, a.before) <> ('source', '{}'))
    THEN
        RAISE EXCEPTION 'outbox_audit is append-only: entries cannot be changed or deleted'
            USING HINT = 'In a test suite, exclude outbox_audit from the cleaner.';
    END IF;
    -- DELETE removes only rows that the query above sees. TRUNCATE also removes those committed
    -- after the snapshot, which only READ COMMITTED takes after the table is locked.
    IF TG_OP = 'TRUNCATE'
        AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable')
        AND pg_relation_size(TG_RELID) > 0
        AND pg_sequence_last_value(pg_get_serial_sequence('outbox_audit', 'id'))
            > coalesce((SELECT max(a.id) FROM outbox_audit AS a), 0)
    THEN
        RAISE EXCEPTION 'outbox_audit is append-only, and may have entries newer than this snapshot'
            USING HINT = 'In a test suite, use DELETE, or TRUNCATE under READ COMMITTED.';
    END IF;
    PERFORM set_config(kept, coalesce((SELECT jsonb_agg(a) FROM outbox_audit AS a), '[]')::text, true);
    RETURN NULL;
END
$$;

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

-- With `"status": "pending"` among its changes, a repair accepts a pending message.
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
            -- A gate from before schema 43 has no code, so its error decides.
            time_error := CASE
                WHEN was.lease_version = 0
                     AND coalesce('InvalidTime' = ANY (string_to_array(was.error_code, ',')), true)
                THEN substring(was.last_error FROM 'InvalidTime: .*') END;
            time_code := CASE WHEN time_error IS NOT NULL THEN 'InvalidTime' END;
        END IF;
        IF result.problem IS NULL THEN
            fixed := result.stored;
            UPDATE outbox AS o
            SET aggregate_type = fixed.aggregate_type, aggregate_id = fixed.aggregate_id,
                event_type = fixed.event_type, payload = fixed.payload, headers = fixed.headers,
                ordered = fixed.ordered, parked = false, attempts = 0,
                -- A backoff ends, but not a producer's delay.
                available_at = CASE WHEN o.status = 'pending' AND o.last_error IS NOT NULL THEN now()
                                    ELSE greatest(o.available_at, now()) END,
                last_error = time_error,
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
                    'died_at', was.died_at, 'size_bytes', was.size_bytes,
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
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox') THEN
        RAISE EXCEPTION 'schema % is an outbox: call outbox_test_request in the schema of the inbox',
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
        ELSE outbox_refusal(aggregate_type, aggregate_id, event_type, payload, message_headers, true) END;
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

-- In an inbox, the copy gets an id that its producer cannot use, which ends in `label`.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_append_copy(m outbox, label bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    copy_id bigint;
BEGIN
    IF m.ordered THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (m.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    ELSE
        -- The trigger outbox_unordered appends the new id.
        m.aggregate_id := regexp_replace(m.aggregate_id, '#[0-9]+$', '');
    END IF;
    m.headers := m.headers - 'outbox-cause' || jsonb_strip_nulls(jsonb_build_object(
        'outbox-original-id', coalesce(m.headers ->> 'outbox:id', m.id::text),
        'outbox:id', (m.headers ->> 'outbox:id') || '-again-' || label));
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, ordered)
    VALUES (m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, m.ordered)
    RETURNING id INTO copy_id;
    INSERT INTO outbox_received (message_id, source, producer_id, aggregate_id, digest)
    SELECT copy_id, r.source, m.headers ->> 'outbox:id', r.aggregate_id, r.digest
    FROM outbox_received AS r WHERE r.message_id = m.id;
    RETURN copy_id;
END
$$;

COMMENT ON FUNCTION outbox_append_copy IS
    'Internal: appends a copy of a message to its aggregate, and returns the id';

-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_resend_copy(resend bigint, ids bigint[])
RETURNS TABLE (original_id bigint, result text, copy_id bigint) LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET lock_timeout = '50ms' AS $$
BEGIN
    FOREACH original_id IN ARRAY ids LOOP
        result := coalesce(outbox_resend_obstacle(original_id, true), 'resent');
        copy_id := NULL;
        IF result = 'resent' THEN
            BEGIN
                SELECT outbox_append_copy(o, resend) INTO copy_id FROM outbox AS o WHERE o.id = original_id;
                IF NOT FOUND THEN
                    result := 'purged';
                END IF;
            EXCEPTION WHEN lock_not_available THEN
                -- Yield, so that a producer does not become the victim of a deadlock.
                RETURN;
            END;
        END IF;
        RETURN NEXT;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_resend_copy IS
    'For `outbox resend again`: appends copies of sent messages, up to the first locked aggregate';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_forget_traits() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF (TG_OP = 'DELETE' OR NEW.digest IS NULL) AND OLD.outbox_id IS NULL THEN
        DELETE FROM outbox_repeat WHERE message_id = OLD.message_id;
        DELETE FROM outbox_unhandled WHERE message_id = OLD.message_id;
    END IF;
    IF TG_OP = 'DELETE' THEN
        DELETE FROM outbox_received_traits WHERE message_id = OLD.message_id;
        DELETE FROM outbox_received_cause WHERE message_id = OLD.message_id;
        DELETE FROM outbox_received_alias WHERE message_id = OLD.message_id;
    ELSIF NEW.digest IS NULL THEN
        UPDATE outbox_received_traits SET body_hash = NULL, external_hash = NULL
        WHERE message_id = OLD.message_id;
        UPDATE outbox_received_cause SET digest = NULL WHERE message_id = OLD.message_id;
    END IF;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_forget_traits IS
    'Purges and erases traits with their record';

-- Purging needs a further privilege only in an inbox, or while a consumer is behind.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_unpurgeable(ids bigint[]) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    kept bigint[];
BEGIN
    IF pg_relation_size('outbox_received') > 0 THEN
        kept := outbox_unapplied(ids);
    END IF;
    IF pg_relation_size('outbox_unhandled') > 0 THEN
        kept := kept || outbox_unhandled_among(ids);
    END IF;
    IF EXISTS (SELECT FROM outbox_direct_consumer AS c WHERE c.behind_since IS NOT NULL) THEN
        kept := kept || ARRAY(SELECT DISTINCT o.message_id FROM outbox_owed(ids) AS o);
    END IF;
    RETURN kept;
END
$$;

COMMENT ON FUNCTION outbox_unpurgeable IS
    'Those of these done messages that no handler has applied (P10), or that an inbox is owed (P12)';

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

    IF discarded IS NOT NULL THEN
        PERFORM outbox_store_discards(discarded);
    END IF;

    gated := 0;
    IF cardinality(messages) > 0 THEN
        -- All locks come first, so that the next statement sees what their holders have committed.
        PERFORM outbox_store_lock(messages, has_sourceless, has_foreign AND NOT are_external);
        IF are_external THEN
            PERFORM outbox_store_lock_ids(messages);
        END IF;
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

-- This function waits for no lock, so it neither serializes stores nor can it deadlock. It adds to a
-- row of the type that no other transaction has locked, or else inserts one. A type therefore has
-- about as many rows as stores have ever run at once.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_discards(event_types text[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    -- Further types are counted together, as '*'. Concurrent stores can exceed this by a few.
    max_types CONSTANT integer := 500;
    name text;
    discarded bigint;
    free_slot uuid;
BEGIN
    FOR name, discarded IN SELECT left(t.name, 200), count(*) FROM unnest(event_types) AS t (name) GROUP BY 1 LOOP
        IF NOT EXISTS (SELECT FROM outbox_discard AS d WHERE d.event_type = name) THEN
            IF (SELECT count(DISTINCT d.event_type) FROM outbox_discard AS d) >= max_types THEN
                name := '*';
            END IF;
        END IF;
        SELECT d.slot INTO free_slot FROM outbox_discard AS d WHERE d.event_type = name
        LIMIT 1 FOR NO KEY UPDATE SKIP LOCKED;
        IF FOUND THEN
            UPDATE outbox_discard AS d
            SET messages = d.messages + discarded, first_at = least(d.first_at, now()),
                last_at = greatest(d.last_at, now())
            WHERE d.event_type = name AND d.slot = free_slot;
        ELSE
            INSERT INTO outbox_discard (event_type, messages, first_at, last_at)
            VALUES (name, discarded, now(), now());
        END IF;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_store_discards IS
    'Internal: counts discarded messages, given the event type of each without its version';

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
    message.error_code := nullif(concat_ws(',',
        CASE WHEN is_too_large THEN 'InvalidContent' END,
        verdict.code,
        CASE WHEN message.is_escaped THEN 'EscapedContent' END), '');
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
                        last_error, error_code, status, died_at, newest_at_death)
    OVERRIDING SYSTEM VALUE
    SELECT m.id, m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers,
           m.last_error, m.error_code, CASE WHEN m.last_error IS NULL THEN 'pending' ELSE 'dead' END,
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

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_add_consumer, outbox_aggregate_is_owed, outbox_append_copy, outbox_apply_lost_source,
        outbox_audited_source, outbox_complete_rename, outbox_dispatcher_without_debts,
        outbox_end_catch_up, outbox_fall_behind, outbox_forget_routes, outbox_held_routes,
        outbox_inbox_is_held, outbox_leave_route, outbox_list_debts, outbox_owe, outbox_owed,
        outbox_receive_unhandled_event, outbox_remove_consumer, outbox_rename_consumer,
        outbox_route_inboxes, outbox_route_reaches, outbox_store_discards, outbox_store_event,
        outbox_store_lock_ids, outbox_store_repeat, outbox_unhandled_among, outbox_unskip,
        outbox_unskip_obstacle}';
    replaced CONSTANT name[] := '{
        outbox_apply, outbox_audit_is_kept, outbox_delete_replaced, outbox_enqueue_or_gate,
        outbox_forget_traits, outbox_receive_event, outbox_record_routes, outbox_repair,
        outbox_resend_copy, outbox_store, outbox_store_gate, outbox_store_insert,
        outbox_test_request, outbox_unpurgeable}';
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

REVOKE ALL ON FUNCTION outbox_add_consumer, outbox_aggregate_is_owed, outbox_append_copy,
    outbox_apply_lost_source, outbox_complete_rename, outbox_end_catch_up, outbox_fall_behind,
    outbox_forget_routes, outbox_leave_route, outbox_list_debts, outbox_owe, outbox_owed,
    outbox_receive_unhandled_event, outbox_remove_consumer, outbox_rename_consumer,
    outbox_route_reaches, outbox_store_discards, outbox_store_event, outbox_store_lock_ids,
    outbox_store_repeat, outbox_unhandled_among, outbox_unskip, outbox_unskip_obstacle FROM PUBLIC;

GRANT EXECUTE ON FUNCTION outbox_audited_source, outbox_dispatcher_without_debts,
    outbox_held_routes, outbox_inbox_is_held, outbox_route_inboxes TO PUBLIC;

-- The role dispatcher can have any prefix, so its privilege on outbox_raise_horizon identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_raise_horizon'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_end_catch_up, outbox_list_debts, outbox_owe, outbox_owed, outbox_unhandled_among, outbox_unskip_obstacle TO %s', grantee);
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
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_add_consumer, outbox_aggregate_is_owed, outbox_list_debts, outbox_owe, outbox_owed, outbox_remove_consumer, outbox_rename_consumer, outbox_unhandled_among, outbox_unskip, outbox_unskip_obstacle TO %s', grantee);
    END LOOP;
END
$$;

-- The role reader can have any prefix, so its privilege on outbox_effects identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_effects'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_owed, outbox_unhandled_among, outbox_unskip_obstacle TO %s', grantee);
    END LOOP;
END
$$;

-- The role housekeeper can have any prefix, so its privilege on outbox_purge_records identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_purge_records'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_owed, outbox_unhandled_among TO %s', grantee);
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
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_receive_unhandled_event TO %s', grantee);
    END LOOP;
END
$$;
