-- This trigger function gives a message a new idempotency key with each retry or replacement, whichever program
-- audits that.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_audit_updates_key() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off AS $$
BEGIN
    IF NEW.name ~ '^[0-9]{1,18}$' THEN
        PERFORM outbox_update_key(NEW.name::bigint);
    END IF;
    RETURN NULL;
END
$$;
