-- The event is done before any dispatcher can see it, so it delays nothing. One with a reused id stays a gate:
-- `outbox unskip` would otherwise apply it without that decision.
--
-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_receive_unhandled_event(
    source text, id text, aggregate_type text, aggregate_id text, event_type text, body text)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    stored_id CONSTANT bigint :=
        outbox_store_event(source, id, aggregate_type, aggregate_id, event_type, body);
BEGIN
    IF stored_id IS NULL THEN
        RETURN false;
    END IF;
    UPDATE outbox AS o SET status = 'done', done_at = now(), skip_reason = 'its event type had no function'
    WHERE o.id = stored_id AND o.status = 'pending';
    IF FOUND THEN
        INSERT INTO outbox_unhandled (message_id, event_type) VALUES (stored_id, event_type);
    END IF;
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_receive_unhandled_event IS
    'Like outbox_receive_event, for a type without a function: stores it as skipped, for `outbox unskip`';
