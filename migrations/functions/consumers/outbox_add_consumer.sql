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
