-- The caller's commit is asynchronous. If a crash loses it, the try counts as a call, which is the safe side. The
-- message's verdict follows, and commits synchronously.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_lock_call(wanted bigint, version bigint, was_tried boolean) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    message record;
BEGIN
    SELECT o.status, o.lease_version INTO message FROM outbox AS o WHERE o.id = wanted FOR KEY SHARE;
    IF (message.status, message.lease_version) IS DISTINCT FROM ('processing', version) THEN
        RETURN false;
    END IF;

    PERFORM set_config('synchronous_commit', 'off', true);
    PERFORM FROM outbox_call AS c WHERE c.message_id = wanted AND c.lease_version = version FOR UPDATE;
    IF NOT FOUND THEN
        PERFORM outbox_note_tries(wanted, was_tried);
    END IF;
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_lock_call IS
    'Internal: gives the holder of this lease a current, locked row in outbox_call. False if the lease is lost';
