-- It runs as the owner, so that no policy can hide an event from a purge.
--
-- Execute: dispatcher, operator, reader, housekeeper
CREATE OR REPLACE FUNCTION outbox_unhandled_among(ids bigint[]) RETURNS bigint[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN ARRAY(SELECT u.message_id FROM outbox_unhandled AS u WHERE u.message_id = ANY (ids));
END
$$;

COMMENT ON FUNCTION outbox_unhandled_among IS
    'Those of the ids that are unhandled events, which no operator has unskipped or acknowledged';
