-- Execute: dispatcher, operator, reader, housekeeper
CREATE OR REPLACE FUNCTION outbox_unacknowledged(ids bigint[]) RETURNS bigint[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN ARRAY(
        SELECT u.message_id FROM outbox_unhandled AS u
        WHERE u.message_id = ANY (ids) AND NOT EXISTS (
            SELECT FROM outbox_discard AS d
            WHERE d.event_type = left(regexp_replace(u.event_type, '([.]v[0-9]+)+$', ''), 200)
              AND d.is_acknowledged));
END
$$;

COMMENT ON FUNCTION outbox_unacknowledged IS
    'Those of the ids that are unhandled events of a type that no operator has acknowledged';
