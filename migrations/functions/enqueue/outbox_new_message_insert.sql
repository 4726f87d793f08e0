-- This trigger function enqueues a row that is inserted into the view outbox_new_message.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_new_message_insert() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    IF NEW.id IS NOT NULL THEN
        RAISE EXCEPTION 'id is given: leave it to the outbox, which gives ids in the order of the messages' USING ERRCODE = 'check_violation';
    END IF;
    NEW.headers := coalesce(NEW.headers, '{}');
    NEW.available_at := coalesce(NEW.available_at, now());
    NEW.ordered := coalesce(NEW.ordered, true);
    NEW.created_at := now();
    NEW.id := outbox_enqueue(NEW.aggregate_type, NEW.aggregate_id, NEW.event_type, NEW.payload, NEW.headers, NEW.available_at, NEW.ordered);
    RETURN NEW;
END
$$;
