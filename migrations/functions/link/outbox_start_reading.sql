-- Without this call, the first arrival sets the time, and an earlier loss looks like another consumer's message.
--
-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_start_reading(queue_name text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    INSERT INTO outbox_reading (queue, stream) VALUES (left(queue_name, 256), '') ON CONFLICT DO NOTHING;
END
$$;

COMMENT ON FUNCTION outbox_start_reading IS
    'Call it before the first receive from a queue. What is sent from then on is meant for this inbox';
