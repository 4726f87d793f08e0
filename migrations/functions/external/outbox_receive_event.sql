-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_receive_event(
    source text, id text, aggregate_type text, aggregate_id text, event_type text, body text)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN outbox_store_event(source, id, aggregate_type, aggregate_id, event_type, body) IS NOT NULL;
END
$$;

COMMENT ON FUNCTION outbox_receive_event IS
    'Stores an event from outside in an inbox. Returns false for a repeat of its source and id';
