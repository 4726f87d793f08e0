-- A hold on a route's whole name, such as inbox:a+inbox:b, holds each of its inboxes.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_inbox_is_held(inbox text) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path FROM CURRENT AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM outbox_hold AS h
        WHERE h.kind = 'queue' AND h.name > 'inbox:' AND h.name < 'inbox;'
          AND inbox COLLATE "C" = ANY (string_to_array(h.name, '+')));
END
$$;

COMMENT ON FUNCTION outbox_inbox_is_held IS 'Internal: whether an operator holds an inbox of a direct route';
