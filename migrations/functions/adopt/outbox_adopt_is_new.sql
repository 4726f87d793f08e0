-- This function says whether a row event yields a message.
-- The state of a row is '' if it is not to be forwarded,
-- otherwise its key and fingerprint, or '?' if they cannot be computed.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_adopt_is_new(operation text, old_state text, new_state text) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    -- An UPDATE that moves a row to another partition fires AFTER DELETE, then AFTER INSERT.
    -- A real INSERT fires BEFORE INSERT in between, which clears this setting.
    IF operation = 'DELETE' THEN
        PERFORM set_config('outbox.adopt_deleted', '-' || old_state, true);
        RETURN false;
    ELSIF operation = 'INSERT' THEN
        old_state := substr(nullif(current_setting('outbox.adopt_deleted', true), ''), 2);
        IF old_state IS NULL THEN
            RETURN new_state <> '';
        END IF;
        PERFORM set_config('outbox.adopt_deleted', '', true);
        IF old_state <> '' AND new_state <> '' THEN
            RETURN split_part(old_state, ' ', 2) <> split_part(new_state, ' ', 2);
        END IF;
    END IF;

    IF old_state = '' AND new_state <> '' THEN
        RETURN NOT EXISTS (SELECT FROM outbox_adopt_forwarded AS f
                           WHERE f.row_key = split_part(new_state, ' ', 1)
                             AND f.fingerprint = split_part(new_state, ' ', 2));
    ELSIF old_state NOT IN ('', '?') AND new_state = '' THEN
        INSERT INTO outbox_adopt_forwarded (row_key, fingerprint)
        VALUES (split_part(old_state, ' ', 1), split_part(old_state, ' ', 2))
        ON CONFLICT (row_key) DO UPDATE SET fingerprint = excluded.fingerprint, recorded_at = now();
        -- At stricter levels, this could cause a serialization failure.
        IF current_setting('transaction_isolation') = 'read committed' THEN
            DELETE FROM outbox_adopt_forwarded
            WHERE row_key = ANY (ARRAY(
                SELECT f.row_key FROM outbox_adopt_forwarded AS f
                WHERE f.recorded_at < now() - interval '30 days'
                ORDER BY f.recorded_at LIMIT 10 FOR UPDATE SKIP LOCKED));
        END IF;
    END IF;
    RETURN false;
END
$$;
