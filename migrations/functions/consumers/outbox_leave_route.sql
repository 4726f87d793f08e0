-- Taking an inbox off a route removes it, unless that could be a mistake that loses messages: it is
-- owed some, or an operator has added it. Then it is owed all that it misses from now on.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_leave_route(consumer integer, type_name text, dispatcher text)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    leaving outbox_direct_consumer;
BEGIN
    SELECT * INTO leaving FROM outbox_direct_consumer AS c WHERE c.id = consumer FOR UPDATE;
    UPDATE outbox_direct_route AS r SET is_routed = false, unlisted_since = coalesce(r.unlisted_since, now())
    WHERE (r.consumer_id, r.aggregate_type) = (consumer, type_name)
      AND (r.is_declared OR leaving.behind_since IS NOT NULL);
    IF FOUND THEN
        UPDATE outbox_direct_consumer AS c SET behind_since = coalesce(c.behind_since, now()) WHERE c.id = consumer;
    ELSE
        PERFORM outbox_forget_routes(consumer, ARRAY[type_name], dispatcher, 'it is no longer on the route');
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_leave_route IS 'Internal: a leased route of this type no longer has this consumer';
