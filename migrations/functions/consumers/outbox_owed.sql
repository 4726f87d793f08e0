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
