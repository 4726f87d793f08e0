-- This trigger function lists a message that became unfinished below a bound.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_reopen() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    IF NEW.status <> 'done' THEN
        INSERT INTO outbox_reopened (aggregate_id, message_id) VALUES (NEW.aggregate_id, NEW.id);
    END IF;
    -- The bound was about another aggregate, or comes from another table.
    IF NEW.done_below IS NOT NULL AND NEW.aggregate_id IS DISTINCT FROM OLD.aggregate_id THEN
        UPDATE outbox SET done_below = NULL WHERE id = NEW.id;
    END IF;
    RETURN NULL;
END
$$;
