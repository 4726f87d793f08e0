-- This trigger function gives an unordered message an aggregate of its own.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_unordered() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF right(NEW.aggregate_id, length(NEW.id::text) + 1) <> '#' || NEW.id THEN
        NEW.aggregate_id := NEW.aggregate_id || '#' || NEW.id;
    END IF;
    RETURN NEW;
END
$$;
