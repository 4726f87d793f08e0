-- Execute: public
CREATE OR REPLACE FUNCTION outbox_dispatcher_without_debts(inbox_name text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path FROM CURRENT AS $$
BEGIN
    RETURN (SELECT min(d.reported_by)
            FROM outbox_destination AS d
            CROSS JOIN outbox_route_inboxes(d.routes) AS r
            WHERE d.kind = 'dispatcher' AND d.routes_until > now() AND NOT d.knows_debts
              AND r.inbox = inbox_name);
END
$$;

COMMENT ON FUNCTION outbox_dispatcher_without_debts IS
    'Internal: a running dispatcher that would send this inbox new messages ahead of those it is owed, or NULL';
