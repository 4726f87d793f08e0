-- Without this call, the first arrival sets the time, and the loss of the very first message goes unnoticed.
--
-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_start_reading(queue_name text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    INSERT INTO outbox_reading (queue, stream) VALUES (left(queue_name, 256), '') ON CONFLICT DO NOTHING;
END
$$;

COMMENT ON FUNCTION outbox_start_reading IS
    'Call it before the first receive from a queue. The inbox awaits no predecessor that was sent earlier';
