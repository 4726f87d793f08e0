-- This trigger function takes the order guard for a plain INSERT.
--
-- Whoever has taken the guard already turns the setting outbox.guarded on for their INSERT, and off
-- after it. The trigger's condition then skips this function.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_guard_insert() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    application name;
    setting text;
BEGIN
    -- An id that was drawn for this row is the last one that this session has drawn. Any other was given.
    BEGIN
        IF NEW.id <> currval(ids) THEN
            RETURN NEW;
        END IF;
    EXCEPTION WHEN object_not_in_prerequisite_state THEN
        -- it has drawn none
        RETURN NEW;
    END;
    application := current_setting('application_name');
    setting := set_config('application_name',
        ('guard: ' || NEW.aggregate_id || ' | ' || application::text)::name, true);
    IF current_setting('lock_timeout') = '0' THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (NEW.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    ELSE
        PERFORM outbox_guard_in_time(NEW.aggregate_id);
    END IF;
    setting := set_config('application_name', application, true);
    -- The id was drawn before the guard was taken, so the guard's last holder may have a higher one.
    IF NEW.id <> pg_sequence_last_value(ids) THEN
        NEW.id := nextval(ids);
    END IF;
    RETURN NEW;
END
$$;
