-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_declare_remote_types(aggregate_types text[], event_types text[]) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    INSERT INTO outbox_remote_type (aggregate_type, event_type)
    SELECT * FROM unnest(aggregate_types, event_types) ORDER BY 1, 2
    ON CONFLICT DO NOTHING;
END
$$;

COMMENT ON FUNCTION outbox_declare_remote_types IS
    'At the start of a service: records the event types whose functions call a provider';
