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
