-- This function ends an aggregate's wait once it lacks nothing. It puts the late messages before their untried
-- successors, all at once, since placing each on its arrival would move those again and again.
--
-- A late message is admitted if none of its successors was tried. Any other stays a gate, but it too stands
-- before the untried ones, so they never pass it (P10).
--
-- The wait's gate is the first untried successor of any late message. So nothing before that gate has to move, or
-- is read.
--
-- The caller holds the aggregate's guard. A move takes about a millisecond, so a caller that has little time
-- sets `max_messages`, and leaves a longer aggregate to outbox_place_next.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_place(aggregate text, max_messages integer DEFAULT 200) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    unfinished bigint[];
    last_tried_row bigint;
    admitted bigint[];
    moved bigint[];
    moved_id bigint;
    new_id bigint;
    gate_id bigint;
BEGIN
    SELECT w.message_id INTO gate_id FROM outbox_wait AS w WHERE w.aggregate_id = aggregate;
    IF NOT FOUND OR EXISTS (SELECT FROM outbox_absent AS a WHERE a.aggregate_id = aggregate AND a.state = 'awaited') THEN
        RETURN;
    END IF;

    -- A claim skips these rows, and later finds none under the id that it saw.
    unfinished := ARRAY(
        SELECT o.id FROM outbox AS o
        WHERE (o.aggregate_id, o.id) >= (aggregate, gate_id)
          AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status IN ('pending', 'processing', 'dead')
        ORDER BY o.aggregate_id, o.id LIMIT max_messages + 1 FOR UPDATE);
    IF cardinality(unfinished) > max_messages THEN
        RETURN;
    END IF;
    SELECT coalesce(max(u.id), gate_id - 1) INTO last_tried_row
    FROM unnest(unfinished) AS u (id) WHERE NOT outbox_is_untried(u.id);

    WITH plan AS MATERIALIZED (
        SELECT * FROM outbox_reorder_plan(aggregate, last_tried_row)
    ), tried AS MATERIALIZED (
        SELECT p.source, outbox_last_tried(aggregate, p.source, min(p.outbox_id)) AS outbox_id
        FROM plan AS p WHERE p.is_admitted GROUP BY p.source
    )
    SELECT coalesce(array_agg(p.id) FILTER (WHERE p.is_admitted AND p.outbox_id >= t.outbox_id), '{}'),
           coalesce(array_agg(p.id ORDER BY p.place) FILTER (WHERE p.must_move), '{}')
    INTO admitted, moved FROM plan AS p LEFT JOIN tried AS t ON t.source = p.source;
    IF NOT outbox_knows_order(aggregate, admitted) THEN
        admitted := '{}';
    END IF;

    DELETE FROM outbox_wait AS w WHERE w.aggregate_id = aggregate RETURNING w.message_id INTO STRICT gate_id;
    UPDATE outbox AS o
    SET status = 'pending', available_at = now(), died_at = NULL, last_error = NULL, error_code = NULL
    WHERE o.id = ANY (admitted || gate_id) AND (o.id = ANY (admitted) OR o.error_code = 'MissingPredecessor');

    FOREACH moved_id IN ARRAY moved LOOP
        new_id := outbox_reorder_move(moved_id);
    END LOOP;

    -- The first of these messages may have been parked behind a message that now follows it.
    UPDATE outbox AS o SET parked = false, available_at = now()
    WHERE o.parked AND o.id = (
        SELECT h.id FROM outbox AS h
        WHERE (h.aggregate_id, h.id) >= (aggregate, gate_id)
          AND (h.aggregate_id, h.id) <= (aggregate, 9223372036854775807)
          AND h.status IN ('pending', 'processing', 'dead')
        ORDER BY h.aggregate_id, h.id LIMIT 1);
END
$$;

COMMENT ON FUNCTION outbox_place IS
    'Internal: if an aggregate lacks nothing any more, puts its late messages in their places and ends its wait';
