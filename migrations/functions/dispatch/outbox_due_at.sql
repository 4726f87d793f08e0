-- This function returns when a message first became due, or will. Every age counts from then.
-- PostgreSQL inlines it.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_due_at(
    created_at timestamptz, scheduled_at timestamptz, available_at timestamptz,
    first_tried_at timestamptz)
RETURNS timestamptz LANGUAGE sql STABLE AS $$
    SELECT CASE
        -- Also a message that was scheduled before this migration, or by an UPDATE.
        WHEN first_tried_at IS NULL AND available_at > now() THEN available_at
        WHEN scheduled_at IS NULL THEN created_at
        -- An operator's retry makes it due before its time.
        ELSE greatest(created_at, least(scheduled_at, available_at, first_tried_at)) END
$$;
