-- A claim that is released unsent leaves no first try. A move clears it too, so a moved message counts as
-- tried if it was ever claimed.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_is_untried(message_id bigint) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    message record;
BEGIN
    SELECT o.status, o.lease_version, o.first_tried_at INTO message FROM outbox AS o WHERE o.id = message_id;
    IF (message.status IN ('pending', 'dead') AND message.first_tried_at IS NULL) IS NOT TRUE THEN
        RETURN false;
    END IF;

    RETURN NOT EXISTS (
        SELECT FROM outbox_applied AS a WHERE a.message_id = outbox_is_untried.message_id
        UNION ALL
        SELECT FROM outbox_reordered AS r WHERE r.message_id = outbox_is_untried.message_id AND message.lease_version > 0);
END
$$;

COMMENT ON FUNCTION outbox_is_untried IS
    'Internal: whether a message of an inbox is unfinished, and no handler has been called with it';
