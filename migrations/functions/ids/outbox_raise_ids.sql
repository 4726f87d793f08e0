-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_raise_ids(minimum bigint, OUT last_id bigint, OUT is_raised boolean)
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    last_id := coalesce(pg_sequence_last_value(pg_get_serial_sequence('outbox', 'id')), 0);
    is_raised := last_id < minimum;
    IF is_raised AND minimum >= 9007199254740992 THEN
        RAISE EXCEPTION 'ids cannot be raised to %, which JavaScript consumers would misread: '
            'advance the sequence of outbox.id manually', minimum
            USING ERRCODE = 'numeric_value_out_of_range';
    ELSIF is_raised THEN
        last_id := outbox_advance_ids(true, minimum) - 1;
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_raise_ids IS
    'For `outbox move`: new messages get ids above the minimum';
