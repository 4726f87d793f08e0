-- The aggregate type '' stands for all. As a key, it stands for those without a key of their own.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_route_reaches(routes jsonb, aggregate_type text, inbox text)
RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN (SELECT bool_and(inbox = ANY (string_to_array(r.value, '+')))
            FROM jsonb_each_text(routes) AS r
            WHERE aggregate_type IN (r.key, '') OR r.key = '' AND NOT routes ? aggregate_type);
END
$$;

COMMENT ON FUNCTION outbox_route_reaches IS
    'Internal: whether these routes send an aggregate type to an inbox; NULL if they send it nowhere';
