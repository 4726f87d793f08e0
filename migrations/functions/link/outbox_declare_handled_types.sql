-- The newest start decides, so a release that is rolled back takes its types with it. A type that stays keeps its time.
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_declare_handled_types(aggregate_types text[], event_types text[], ignored text[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    -- Two releases that start together would otherwise leave a mixture.
    LOCK TABLE outbox_handled_type IN SHARE ROW EXCLUSIVE MODE;

    DELETE FROM outbox_handled_type AS h
    WHERE (h.aggregate_type, h.event_type) NOT IN (SELECT * FROM unnest(aggregate_types, event_types));
    INSERT INTO outbox_handled_type (aggregate_type, event_type)
    SELECT * FROM unnest(aggregate_types, event_types)
    ON CONFLICT DO NOTHING;

    UPDATE outbox_identity AS i SET ignored_event_types = ignored WHERE i.ignored_event_types <> ignored;
END
$$;

COMMENT ON FUNCTION outbox_declare_handled_types IS
    'At the start of a Rust service: records the event types that its inbox expects of a topic, and those that it ignores';
