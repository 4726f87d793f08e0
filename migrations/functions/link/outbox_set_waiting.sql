-- The inbox's dispatchers then end the open waits, through outbox_place_next. Those within a run remain.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_set_waiting(waits boolean) RETURNS void LANGUAGE plpgsql
SET search_path FROM CURRENT AS $$
BEGIN
    UPDATE outbox_identity AS i SET waits_for_predecessors = waits WHERE i.waits_for_predecessors <> waits;
    IF waits THEN
        RETURN;
    END IF;

    -- A receiver that has read the former setting finishes first.
    IF FOUND THEN
        PERFORM outbox_receive_lock(has_sourceless => true, has_foreign => false);
    END IF;
    DELETE FROM outbox_absent AS a WHERE a.state = 'awaited' AND NOT a.is_from_run;
END
$$;

COMMENT ON FUNCTION outbox_set_waiting IS
    'For `outbox migrate`: whether this inbox waits for missing predecessors';
