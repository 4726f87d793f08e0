-- The caller has locked the message.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_note_tries(wanted bigint, was_tried boolean) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO outbox_call AS c (message_id, called_at, noted_at, noted_tries, lease_version)
    SELECT o.id, outbox_called_at(o.id, was_tried),
           -- A first try is noted only when it has ended, but began with its claim.
           CASE WHEN was_tried THEN clock_timestamp() ELSE coalesce(o.first_tried_at, clock_timestamp()) END,
           outbox_failed_tries(o.id), o.lease_version
    FROM outbox AS o WHERE o.id = wanted
    ON CONFLICT (message_id) DO UPDATE
    SET called_at = excluded.called_at, noted_at = excluded.noted_at, noted_tries = excluded.noted_tries,
        lease_version = excluded.lease_version;
END
$$;

COMMENT ON FUNCTION outbox_note_tries IS
    'Internal: lets a message''s row in outbox_call account for all tries that have ended';
