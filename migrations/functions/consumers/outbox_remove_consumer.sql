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
