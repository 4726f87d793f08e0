-- The revision counts retries and replacements. A moved message keeps its former key until the next of those.
--
-- It counts anew and does not add one, so that loading an audit log changes no key.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_update_key(wanted bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    audited record;
    kept record;
BEGIN
    -- With the lock, the next statements see every earlier action on this message.
    PERFORM FROM outbox AS o WHERE o.id = wanted FOR UPDATE;

    SELECT count(*) FILTER (WHERE a.action IN ('retry', 'replace')) AS revisions,
           count(*) FILTER (WHERE a.action = 'reapply') AS reapplications
    INTO audited FROM outbox_audit AS a WHERE a.kind = 'message' AND a.name = wanted::text;

    SELECT r.former_id, r.key_revision INTO kept FROM outbox_reordered AS r
    WHERE r.message_id = wanted AND r.key_revision IS NOT NULL AND audited.revisions = 0;

    UPDATE outbox AS o
    SET key_id = kept.former_id,
        revision = coalesce(kept.key_revision, audited.revisions),
        reapplications = audited.reapplications
    WHERE o.id = wanted;
END
$$;

COMMENT ON FUNCTION outbox_update_key IS
    'Internal: writes the columns of a message''s idempotency key, after an operator''s action or a move';
