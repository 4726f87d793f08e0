-- A try counts whatever has ended it: an error, a deferral, an outage or an expired lease. A claim that is
-- released unsent is no try.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_failed_tries(wanted bigint) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce(
        (SELECT f.number FROM outbox_failure AS f WHERE f.message_id = wanted ORDER BY f.number DESC LIMIT 1), 0);
END
$$;

COMMENT ON FUNCTION outbox_failed_tries IS
    'Internal: how many tries of a message have ended without success';
