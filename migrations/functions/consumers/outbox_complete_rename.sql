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
