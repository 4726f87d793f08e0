-- With a receiver's locks, no message of these aggregates can arrive, or get an id between those that a move draws.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_lock_aggregates(aggregates text[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    arrival outbox_incoming;
    arrivals outbox_incoming[] := '{}';
    aggregate text;
BEGIN
    FOREACH aggregate IN ARRAY aggregates LOOP
        arrival.aggregate_id := aggregate;
        arrivals := array_append(arrivals, arrival);
    END LOOP;
    PERFORM outbox_store_lock(arrivals, false, false);
END
$$;

COMMENT ON FUNCTION outbox_lock_aggregates IS
    'Internal: takes the locks of a receiver that stores messages of these aggregates';
