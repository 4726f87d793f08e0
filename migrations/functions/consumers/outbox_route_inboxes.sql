-- Execute: public
CREATE OR REPLACE FUNCTION outbox_route_inboxes(routes jsonb)
RETURNS TABLE (aggregate_type text, destination text, inbox text) LANGUAGE plpgsql IMMUTABLE ROWS 3 AS $$
BEGIN
    RETURN QUERY
    SELECT r.key, r.value, unnest(string_to_array(r.value, '+'))
    FROM jsonb_each_text(routes) AS r
    WHERE starts_with(r.value, 'inbox:');
END
$$;

COMMENT ON FUNCTION outbox_route_inboxes IS
    'Internal: each inbox of the direct routes in a map from aggregate types to destinations';
