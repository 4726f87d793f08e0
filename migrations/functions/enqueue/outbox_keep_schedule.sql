-- This trigger function records when a scheduled message becomes due.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_keep_schedule() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    -- The default is no schedule, even if created_at is given and earlier.
    NEW.scheduled_at := nullif(NEW.available_at, now());
    RETURN NEW;
END
$$;
