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
