-- Refuses more of what is known to go wrong. It reads no message.

ALTER TABLE outbox_identity ADD COLUMN former_role_prefixes text[] NOT NULL DEFAULT '{}';

COMMENT ON COLUMN outbox_identity.former_role_prefixes IS
    'The prefixes of the shared roles that `outbox migrate --separate-roles` has given up';

-- It loses an argument.
DROP FUNCTION outbox_leave_route;

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- A wrapper function runs a statement of its own for each row, so all rows but the first would get
-- false. A test may give a function one message twice, which looks the same. So for a test's message, it is an
-- error only while a statement that writes is calling the wrapper. `callers` is outbox_apply's call stack.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_check_wrapper(wanted bigint, callers text) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    problem CONSTANT text := format('message %s was passed to outbox_apply again through a function, '
        'where only the first call is true: call that function once, not for each row', wanted);
BEGIN
    -- Each statement of the call stack is quoted after "SQL", from the innermost outward.
    IF (SELECT o.headers ->> 'outbox:source' FROM outbox AS o WHERE o.id = wanted) IS DISTINCT FROM 'test'
        OR concat(current_query(), regexp_replace(callers, '^.*\moutbox_apply\M', '')) ~*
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

-- A route that lacks an inbox may only be rolled back. So the inbox is owed all that it misses from now
-- on, until an operator removes it (P12).
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_leave_route(consumer integer, type_name text)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- The lock keeps outbox_end_catch_up from clearing the mark meanwhile.
    PERFORM FROM outbox_direct_consumer AS c WHERE c.id = consumer FOR UPDATE;
    UPDATE outbox_direct_route AS r SET is_routed = false, unlisted_since = coalesce(r.unlisted_since, now())
    WHERE (r.consumer_id, r.aggregate_type) = (consumer, type_name);
    UPDATE outbox_direct_consumer AS c SET behind_since = coalesce(c.behind_since, now()) WHERE c.id = consumer;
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
    listed record;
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
        SELECT o.id, o.aggregate_type, o.done_at, o.skip_reason
        FROM outbox AS o
        WHERE o.status = 'done' AND (o.done_at, o.id) > (route.unlisted_since, route.unlisted_after)
        ORDER BY o.done_at, o.id
        LIMIT max_rows
    ), missed AS (
        SELECT array_agg(m.id) AS ids
        FROM (TABLE page
              UNION ALL
              SELECT o.id, o.aggregate_type, NULL, NULL FROM outbox AS o WHERE o.status = 'processing') AS m
        WHERE m.skip_reason IS NULL AND outbox_route_owes(route, m.id, m.aggregate_type)
    )
    SELECT missed.ids, last.done_at AS last_done_at, last.id AS last_id INTO listed
    FROM missed
    LEFT JOIN (SELECT p.done_at, p.id FROM page AS p ORDER BY p.done_at, p.id OFFSET max_rows - 1) AS last ON true;
    PERFORM outbox_add_debts(consumer, behind, listed.ids);

    -- A short page has no such last row, and ends the listing.
    UPDATE outbox_direct_route AS r
    SET unlisted_since = listed.last_done_at, unlisted_after = coalesce(listed.last_id, 0)
    WHERE (r.consumer_id, r.aggregate_type) = (consumer, route.aggregate_type);
END
$$;

COMMENT ON FUNCTION outbox_list_debts IS
    'Internal: records debts for the next messages that were sent while a consumer was on no route';

-- A consumer that has left the route of all types is not owed those that it still gets by name.
--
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
          WHERE r.consumer_id = c.id AND (m.done_at, m.id) > (r.unlisted_since, r.unlisted_after)
            AND outbox_route_owes(r, m.id, m.aggregate_type)
            AND NOT EXISTS (
                SELECT FROM outbox_direct_route AS own
                WHERE r.aggregate_type = '' AND NOT r.is_routed AND NOT r.is_declared
                  AND (own.consumer_id, own.aggregate_type) = (r.consumer_id, m.aggregate_type)
                  AND own.is_routed AND m.done_at >= own.since));
END
$$;

COMMENT ON FUNCTION outbox_owed IS 'Those of these done messages that an inbox is still owed, with its name';

-- It runs with every route lease, before its dispatcher claims, and also for older dispatchers. Every
-- change of the record takes the same table lock, which readers do not wait for.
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
    behind text;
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

-- A route that `outbox consumer add` has declared takes every message of its type. Any other leaves out what
-- belongs to the outbox's own handler, to which the inbox may lead as well (P10).
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_route_owes(route outbox_direct_route, message_id bigint, aggregate_type text)
RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF route.aggregate_type NOT IN ('', aggregate_type) THEN
        RETURN false;
    END IF;
    RETURN route.is_declared
        OR aggregate_type <> ALL (outbox_required_types())
           AND NOT EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = outbox_route_owes.message_id);
END
$$;

COMMENT ON FUNCTION outbox_route_owes IS
    'Internal: whether a consumer is owed a message that was sent while it was off this route';

-- Execute: public
CREATE OR REPLACE FUNCTION outbox_discarded_among(event_types text[]) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
BEGIN
    RETURN (SELECT 'the inbox would discard ' || string_agg(DISTINCT t.name, ', ' ORDER BY t.name)
                   || ', although there are functions for them: add each type to `event-type` in outbox.toml, and '
                   || 'run `outbox migrate`'
            FROM unnest(event_types) AS t (name)
            WHERE EXISTS (SELECT FROM outbox_subscription)
              AND NOT EXISTS (SELECT FROM outbox_subscription AS s
                              WHERE s.event_type = regexp_replace(t.name COLLATE "C", '([.]v[0-9]+)+$', '')));
END
$$;

COMMENT ON FUNCTION outbox_discarded_among IS
    'For a handler''s check at its start: an error text if the inbox would discard any of these event types, or NULL';

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_discarded_among, outbox_leave_route, outbox_route_owes}';
    replaced CONSTANT name[] := '{
        outbox_apply_check_wrapper, outbox_list_debts, outbox_owed, outbox_record_routes}';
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

REVOKE ALL ON FUNCTION outbox_leave_route, outbox_route_owes FROM PUBLIC;

GRANT EXECUTE ON FUNCTION outbox_discarded_among TO PUBLIC;
