-- This trigger function advances the ids at the first INSERT after a restart or a restore.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_other_server() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    -- The trigger's condition runs as the producer. On PostgreSQL 18 it is always true for a role
    -- that may not read the sequence.
    IF pg_sequence_last_value('outbox_server') IS DISTINCT FROM outbox_server_key() THEN
        PERFORM outbox_advance_ids(false);
    END IF;
    RETURN NULL;
END
$$;
