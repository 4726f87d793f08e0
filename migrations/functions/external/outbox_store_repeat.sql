-- The caller has the guard of the event's aggregate, so its repeats come one at a time.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_repeat(original_id bigint, repeated_body text) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    -- Any further body takes the last place, so the first ones and the latest are kept.
    max_bodies CONSTANT integer := 10;
    hash CONSTANT bytea := sha256(convert_to(repeated_body, getdatabaseencoding()));
    stored_hash bytea;
    is_purged boolean;
    place integer;
BEGIN
    -- An erasure or a purge of the record waits for this transaction, and then deletes the repeat too.
    PERFORM FROM outbox_received AS r WHERE r.message_id = original_id AND r.digest IS NOT NULL FOR SHARE;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    SELECT sha256(convert_to(o.payload #>> '{}', getdatabaseencoding())) INTO stored_hash
    FROM outbox AS o WHERE o.id = original_id;
    is_purged := NOT FOUND;
    -- Only an event from before schema 43 has no hash of the body that it came with.
    stored_hash := coalesce(
        (SELECT t.external_hash FROM outbox_received_traits AS t WHERE t.message_id = original_id),
        stored_hash);
    IF (hash <> stored_hash) IS NOT TRUE THEN
        RETURN;
    END IF;

    SELECT coalesce(min(p.number) FILTER (WHERE p.body_hash = hash), least(count(*) + 1, max_bodies))
    INTO place FROM outbox_repeat AS p WHERE p.message_id = original_id;
    -- No body outlives the retention of its message.
    INSERT INTO outbox_repeat AS p (message_id, number, body_hash, body)
    VALUES (original_id, place, hash, CASE WHEN NOT is_purged THEN repeated_body END)
    ON CONFLICT (message_id, number) DO UPDATE
    SET deliveries = p.deliveries + 1, last_at = now(), body_hash = excluded.body_hash, body = excluded.body;
END
$$;

COMMENT ON FUNCTION outbox_store_repeat IS
    'Internal: counts a dropped repeat of an external event, and keeps its body, if that differs';
