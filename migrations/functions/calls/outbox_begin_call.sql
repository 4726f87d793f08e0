-- A key whose lifetime is NULL never expires. Zero rows: the lease is lost.
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_begin_call(wanted bigint, version bigint, was_tried boolean, key_lifetime interval)
RETURNS TABLE (result text, called_at timestamptz, is_key_expired boolean)
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off SET lock_timeout = '1s' AS $$
BEGIN
    IF outbox_lock_call(wanted, version, was_tried) THEN
        RETURN QUERY
            UPDATE outbox_call AS c
            SET is_key_expired = (c.result IS NULL AND clock_timestamp() - c.called_at > key_lifetime) IS TRUE
            WHERE c.message_id = wanted
            RETURNING c.result, c.called_at, c.is_key_expired;
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_begin_call IS
    'Before a message''s call is repeated: returns its stored result, and whether its idempotency key has expired';
