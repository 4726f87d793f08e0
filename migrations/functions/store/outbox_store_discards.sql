-- This function waits for no lock, so it neither serializes stores nor can it deadlock. It adds to a
-- row of the type that no other transaction has locked, or else inserts one. A type therefore has
-- about as many rows as stores have ever run at once.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_discards(event_types text[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    -- Further types are counted together, as '*'. Concurrent stores can exceed this by a few.
    max_types CONSTANT integer := 500;
    name text;
    discarded bigint;
    free_slot uuid;
BEGIN
    FOR name, discarded IN SELECT left(t.name, 200), count(*) FROM unnest(event_types) AS t (name) GROUP BY 1 LOOP
        IF NOT EXISTS (SELECT FROM outbox_discard AS d WHERE d.event_type = name) THEN
            IF (SELECT count(DISTINCT d.event_type) FROM outbox_discard AS d) >= max_types THEN
                name := '*';
            END IF;
        END IF;
        SELECT d.slot INTO free_slot FROM outbox_discard AS d WHERE d.event_type = name
        LIMIT 1 FOR NO KEY UPDATE SKIP LOCKED;
        IF FOUND THEN
            UPDATE outbox_discard AS d
            SET messages = d.messages + discarded, first_at = least(d.first_at, now()),
                last_at = greatest(d.last_at, now())
            WHERE d.event_type = name AND d.slot = free_slot;
        ELSE
            INSERT INTO outbox_discard (event_type, messages, first_at, last_at)
            VALUES (name, discarded, now(), now());
        END IF;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_store_discards IS
    'Internal: counts discarded messages, given the event type of each without its version';
