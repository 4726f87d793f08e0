-- The message stays one row, and everything that names its id moves with it. So its record still drops its
-- duplicates, its cause still recognizes replays (P11), and `outbox reconcile` of any version finds it. A new
-- table with a message's id needs a line here. Only the audit log keeps the former id.
--
-- The caller has locked the row and the aggregate's guard, and the aggregate has no row in outbox_wait.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_reorder_move(old_id bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    revisions CONSTANT integer := (
        SELECT count(*) FROM outbox_audit AS a
        WHERE a.kind = 'message' AND a.name = old_id::text AND a.action IN ('retry', 'replace'));
    new_id bigint;
    is_copy boolean;
    has_older_key boolean;
BEGIN
    -- The time of its first try is about to go, but may be that of a call.
    PERFORM outbox_note_tries(o.id, true) FROM outbox AS o WHERE o.id = old_id AND o.first_tried_at IS NOT NULL;

    -- With an earlier first try, `outbox verify` would take it to have overtaken the late message.
    UPDATE outbox AS o SET id = DEFAULT, first_tried_at = NULL, done_below = NULL
    WHERE o.id = old_id
    RETURNING o.id, o.headers ? 'outbox-original-id' INTO STRICT new_id, is_copy;

    UPDATE outbox_received SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_traits SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_alias SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_cause SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_cause SET original_id = new_id WHERE original_id = old_id;
    UPDATE outbox_repeat SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_replaced SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_failure SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_failure_text SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_call SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_response SET message_id = new_id WHERE message_id = old_id;
    -- This column has no index.
    IF is_copy THEN
        UPDATE outbox_resend_item SET copy_id = new_id WHERE copy_id = old_id;
    END IF;

    -- After an earlier move, it still has the key from before that, unless it was retried since.
    UPDATE outbox_reordered AS r
    SET message_id = new_id, key_revision = CASE WHEN revisions = 0 THEN r.key_revision END
    WHERE r.message_id = old_id;
    has_older_key := FOUND AND revisions = 0;
    INSERT INTO outbox_reordered (former_id, message_id, key_revision)
    VALUES (old_id, new_id, CASE WHEN NOT has_older_key THEN revisions END);

    PERFORM outbox_update_key(new_id);
    RETURN new_id;
END
$$;

COMMENT ON FUNCTION outbox_reorder_move IS
    'Internal: gives an unfinished message of an inbox the next id, and returns it';
