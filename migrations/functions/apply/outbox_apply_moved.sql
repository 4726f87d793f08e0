-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_moved(key_id bigint, revision integer) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    move outbox_reordered;
BEGIN
    SELECT * INTO move FROM outbox_reordered AS r WHERE r.former_id = key_id;
    IF FOUND AND move.key_revision IS DISTINCT FROM revision THEN
        PERFORM outbox_apply_reject(key_id, format(
            'was moved behind a late message, and is now message %s, so this request is stale: roll back', move.message_id));
    END IF;
    RETURN move.message_id;
END
$$;

COMMENT ON FUNCTION outbox_apply_moved IS
    'Internal: the id of the message that has kept this key since it was moved, or NULL';
