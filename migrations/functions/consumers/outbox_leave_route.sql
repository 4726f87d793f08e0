-- A route that lacks an inbox may only be rolled back. So the inbox is owed all that it misses from now
-- on, until an operator removes it (P12).
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_leave_route(consumer integer, type_name text)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- The lock keeps outbox_end_catch_up from clearing the mark meanwhile.
    PERFORM FROM outbox_direct_consumer AS c WHERE c.id = consumer FOR UPDATE;
    UPDATE outbox_direct_route AS r SET is_routed = false, unlisted_since = coalesce(r.unlisted_since, now())
    WHERE (r.consumer_id, r.aggregate_type) = (consumer, type_name);
    UPDATE outbox_direct_consumer AS c SET behind_since = coalesce(c.behind_since, now()) WHERE c.id = consumer;
END
$$;

COMMENT ON FUNCTION outbox_leave_route IS 'Internal: a leased route of this type no longer has this consumer';
