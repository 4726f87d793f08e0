-- The header is SOURCE/ID;KEY;PLACE;HANDLING;OWN_ID.
--   SOURCE/ID  the cause, percent-encoded
--   KEY        the same for all messages of one type that any handling of this cause enqueues
--   PLACE      counts them within the handling, from 1
--   HANDLING   differs each time that the cause is handled
--   OWN_ID     the message's id, so that a header that was copied to another message means nothing
-- It is stored, so that every version of the dispatcher sends the same attributes.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_record_cause() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    cause CONSTANT jsonb := current_setting('outbox.cause');
    key CONSTANT text := left(encode(sha256(convert_to(
        jsonb_build_array(cause -> 'identity', NEW.aggregate_type, NEW.event_type)::text,
        getdatabaseencoding())), 'hex'), 32);
    place CONSTANT integer := coalesce((cause ->> key)::integer, 0) + 1;
    name text := (cause ->> 'source') || '/' || (cause ->> 'id');
    problem text;
BEGIN
    -- A test can store an inbox's next message in the transaction that applied the last one.
    IF name IS NULL OR NEW.headers ? 'outbox:source' THEN
        RETURN NEW;
    END IF;

    -- Without the header, a replay would be applied twice (P11). A plain INSERT has no other check.
    -- A gate of outbox_enqueue_or_gate is checked when it is replaced.
    problem := (outbox_excess(NEW.aggregate_type, NEW.event_type, NEW.payload, NEW.headers, NEW.ordered,
                              current_setting('outbox.cause'))).problem;
    IF problem IS NOT NULL AND NEW.status <> 'dead' THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'check_violation';
    END IF;

    -- The rollback of a savepoint also takes this count back.
    PERFORM set_config('outbox.cause', (cause || jsonb_build_object(key, place))::text, true);
    IF name COLLATE "C" !~ '^[A-Za-z0-9_.:-]+/[A-Za-z0-9_.:-]+$' THEN
        name := outbox_percent_encode(cause ->> 'source', '/;\') || '/'
                || outbox_percent_encode(cause ->> 'id', '/;\');
    END IF;
    NEW.headers := outbox_with_cause(
        NEW.headers, concat_ws(';', name, key, place, cause ->> 'handling', NEW.id));

    -- A test cleaner may have restarted the ids without emptying this table.
    INSERT INTO outbox_cause (message_id, has_header, source, producer_id)
    VALUES (NEW.id, coalesce(NEW.headers ? 'outbox-cause', false), cause ->> 'source', cause ->> 'id')
    ON CONFLICT (message_id) DO UPDATE
    SET has_header = excluded.has_header, source = excluded.source, producer_id = excluded.producer_id;
    RETURN NEW;
END
$$;

COMMENT ON FUNCTION outbox_record_cause IS
    'The function of the trigger outbox_record_cause';
