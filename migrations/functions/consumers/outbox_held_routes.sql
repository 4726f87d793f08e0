-- A held inbox is owed its messages while the others get them (P12). So its route stops only if all of
-- its inboxes are held.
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
        HAVING bool_and(is_held));
END
$$;

COMMENT ON FUNCTION outbox_held_routes IS 'Internal: the direct routes that holds on their inboxes stop';
