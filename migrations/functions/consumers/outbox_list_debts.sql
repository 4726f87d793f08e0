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
