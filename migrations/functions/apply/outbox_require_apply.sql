-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_require_apply() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    -- The usual case, in one query.
    PERFORM FROM outbox_applied AS a
    WHERE a.message_id = OLD.id AND OLD.status = 'processing'
      AND (SELECT s.kind FROM outbox_response AS s WHERE s.message_id = OLD.id LIMIT 1) IS NULL;
    IF FOUND THEN
        RETURN NEW;
    ELSIF (SELECT e.effect FROM outbox_effects(ARRAY[OLD.id]) AS e) = 'applied' THEN
        RETURN NEW;
    ELSIF OLD.status <> 'processing' THEN
        RAISE EXCEPTION 'message % is not applied, so it cannot be done: use `outbox skip`', OLD.id
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    -- Its dispatcher did not read the record, or a failover has lost it since.
    INSERT INTO outbox_response (message_id, kind) VALUES (OLD.id, 'success') ON CONFLICT DO NOTHING;
    NEW.status := 'pending';
    NEW.available_at := now() + interval '5 seconds';
    NEW.attempts := greatest(OLD.attempts - 1, 0);
    NEW.last_error := 'handler failed: NotApplied: the handler reported success, but did not commit '
                      'outbox_apply';
    NEW.error_code := 'handler_failed';
    NEW.done_at := NULL;
    NEW.queue := NULL;
    RETURN NEW;
END
$$;

COMMENT ON FUNCTION outbox_require_apply IS
    'The function of the trigger outbox_require_apply';
