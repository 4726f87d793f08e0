-- After a restore, ids jump to the clock. That passes the lost ones only if none was ahead of
-- it (P9). So a forced jump waits briefly for the clock, and a raise for `outbox move`, which has
-- no lost ids to pass, goes beyond the clock only as far as it must.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_advance_ids(is_forced boolean, minimum bigint DEFAULT 0)
RETURNS bigint LANGUAGE plpgsql
SET search_path FROM CURRENT AS $$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    -- setval() is unconditional, so its target must be ahead of statements that are running.
    margin CONSTANT bigint := 1000000;
    max_wait CONSTANT bigint := 5000000;
    is_same_server boolean;
    used bigint := pg_sequence_last_value(ids);
    reached bigint := date_part('epoch', clock_timestamp()) * 1000000;
BEGIN
    -- Before the lock, which the first producers after a restart need.
    IF is_forced AND greatest(used + margin, minimum) - reached BETWEEN 0 AND max_wait THEN
        PERFORM pg_sleep((greatest(used + margin, minimum) - reached) / 1000000.0);
    END IF;
    BEGIN
        PERFORM pg_advisory_xact_lock(hashtext('outbox recover'), 'outbox'::regclass::oid::integer);
        is_same_server := coalesce(pg_sequence_last_value('outbox_server') = outbox_server_key(), false);
        IF is_same_server THEN
            used := pg_sequence_last_value(ids);
            IF NOT is_forced OR minimum BETWEEN 1 AND used THEN
                -- Another session made the jump while this one waited.
                reached := used;
                RAISE SQLSTATE 'OBOX1';
            END IF;
            reached := date_part('epoch', clock_timestamp()) * 1000000;
            IF used + margin - reached BETWEEN 0 AND max_wait THEN
                PERFORM pg_sleep((used + margin - reached) / 1000000.0);
            END IF;
            -- Sends new INSERT statements to the lock above.
            PERFORM setval('outbox_server', 1);
        ELSIF pg_sequence_last_value('outbox_server') IS NOT NULL THEN
            PERFORM setval('outbox_server_since', (date_part('epoch', clock_timestamp()) * 1000000)::bigint);
        END IF;
        used := (SELECT o.id FROM outbox AS o ORDER BY o.id DESC LIMIT 1);
        used := greatest(pg_sequence_last_value(ids), used, 0);
        reached := date_part('epoch', clock_timestamp()) * 1000000;
        -- A wrong clock stops no producer. JavaScript has no exact integer above 2^53.
        IF reached <= used OR reached >= 9007199254740992 THEN
            -- The clock does not bound the lost ids, so a recovery has to guess.
            reached := used + CASE WHEN is_same_server AND minimum > 0 THEN 0 ELSE 1000000000 END;
        END IF;
        reached := greatest(reached, minimum, CASE WHEN is_same_server THEN used + margin END);
        PERFORM setval(ids, reached);
        PERFORM setval('outbox_server', outbox_server_key());
        RAISE LOG 'outbox: message ids continue from %, ahead of all that a failover or a restore '
            'may have lost', reached + 1;
        -- The rollback releases the lock before the producer commits. Sequences keep their values.
        RAISE SQLSTATE 'OBOX1';
    EXCEPTION WHEN SQLSTATE 'OBOX1' THEN
    END;
    RETURN reached + 1;
END
$$;
