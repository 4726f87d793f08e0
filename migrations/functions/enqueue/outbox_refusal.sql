-- This function says why this transaction cannot enqueue a message.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_refusal(
    aggregate_type text, aggregate_id text, event_type text, payload jsonb, headers jsonb,
    ordered boolean)
RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce(
        outbox_invalid_part(aggregate_type, aggregate_id, event_type, payload, headers, ordered),
        (outbox_excess(aggregate_type, event_type, payload, headers, ordered,
                       current_setting('outbox.cause', true))).problem);
END
$$;
