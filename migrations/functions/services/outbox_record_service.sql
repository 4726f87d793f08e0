-- It only reads if the service is known, since each replica's migration calls it.
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_record_service(service text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_service AS s WHERE s.name = service) THEN
        INSERT INTO outbox_service (name) VALUES (service) ON CONFLICT DO NOTHING;
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_record_service IS
    'Records that a service lists this outbox or inbox';
