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
