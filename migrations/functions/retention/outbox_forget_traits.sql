-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_forget_traits() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF (TG_OP = 'DELETE' OR NEW.digest IS NULL) AND OLD.outbox_id IS NULL THEN
        DELETE FROM outbox_repeat WHERE message_id = OLD.message_id;
        DELETE FROM outbox_unhandled WHERE message_id = OLD.message_id;
    END IF;
    IF TG_OP = 'DELETE' THEN
        DELETE FROM outbox_received_traits WHERE message_id = OLD.message_id;
        DELETE FROM outbox_received_cause WHERE message_id = OLD.message_id;
        DELETE FROM outbox_received_alias WHERE message_id = OLD.message_id;
    ELSIF NEW.digest IS NULL THEN
        UPDATE outbox_received_traits SET body_hash = NULL, external_hash = NULL
        WHERE message_id = OLD.message_id;
        UPDATE outbox_received_cause SET digest = NULL WHERE message_id = OLD.message_id;
    END IF;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_forget_traits IS
    'Purges and erases traits with their record';
