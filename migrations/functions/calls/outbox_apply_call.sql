-- Only a lease whose holder has read a stored result may apply its message. Any other function would call the
-- provider again. The row returns if the handler rolls back.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_call(wanted bigint, version bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    is_unread boolean;
BEGIN
    DELETE FROM outbox_call AS c WHERE c.message_id = wanted
    RETURNING c.answered_at IS NOT NULL AND c.lease_version <> version INTO is_unread;
    IF is_unread THEN
        PERFORM outbox_apply_reject(wanted, 'has the result of a call to a provider, which this handler would '
            'repeat: handle it with on_remote of version 0.10.0 or later, or skip it');
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_apply_call IS
    'Internal: deletes what is known of the calls of a message that is being applied';
