-- An aggregate has at most one wait. It is an ordinary gate, so that every dispatcher respects it, and whatever
-- arrives later is behind it. A message that is a gate already keeps its own reason.
--
-- A wait that has begun moves forward if a successor of `missing_id` stands before its gate. One batch can both lack
-- a message and bring an earlier one late, and a redrive can reveal an earlier hole.
--
-- Nothing happens if no untried message follows `missing_id`. The caller holds the aggregate's guard.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_begin_wait(aggregate text, sender text, missing_id bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    last_tried bigint;
    gate_id bigint;
    former_gate_id bigint;
    former_outbox_id bigint;
BEGIN
    SELECT w.message_id,
           (SELECT r.outbox_id FROM outbox_received AS r WHERE r.message_id = w.message_id AND r.source = sender)
    INTO former_gate_id, former_outbox_id FROM outbox_wait AS w WHERE w.aggregate_id = aggregate;

    -- No untried message before a gate follows it at its producer. So this reads nothing of a long wait.
    IF FOUND AND NOT EXISTS (
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = aggregate AND r.source = sender AND r.outbox_id > missing_id
          AND r.outbox_id < coalesce(former_outbox_id, 9223372036854775807) AND r.message_id + 0 < former_gate_id)
    THEN
        RETURN;
    END IF;

    -- A claim can take the message until it is locked.
    LOOP
        last_tried := outbox_last_tried(aggregate, sender, missing_id);
        SELECT r.message_id INTO gate_id
        FROM (SELECT r.message_id FROM outbox_received AS r
              WHERE r.aggregate_id = aggregate AND r.source = sender AND r.outbox_id > last_tried
              ORDER BY r.message_id + 0 OFFSET 0) AS r
        WHERE outbox_is_untried(r.message_id)
        LIMIT 1;
        IF NOT FOUND OR gate_id >= former_gate_id THEN
            RETURN;
        END IF;

        PERFORM FROM outbox AS o WHERE o.id = gate_id FOR UPDATE;
        EXIT WHEN outbox_is_untried(gate_id);
    END LOOP;

    UPDATE outbox AS o
    SET status = 'dead', parked = false, died_at = now(), newest_at_death = 0, error_code = 'MissingPredecessor',
        last_error = 'MissingPredecessor: it waits for an earlier message of its aggregate'
    WHERE o.id = gate_id AND o.died_at IS NULL;
    INSERT INTO outbox_wait (aggregate_id, message_id) VALUES (aggregate, gate_id)
    ON CONFLICT (aggregate_id) DO UPDATE SET message_id = excluded.message_id;

    IF former_gate_id IS NOT NULL THEN
        UPDATE outbox AS o SET status = 'pending', died_at = NULL, last_error = NULL, error_code = NULL
        WHERE o.id = former_gate_id AND o.error_code = 'MissingPredecessor';
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_begin_wait IS
    'Internal: makes a gate of the first untried message that comes after this one of its producer';
