-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_move_refusal(message record, target text)
RETURNS text LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT AS $$
DECLARE
    is_valid_key CONSTANT boolean := message.aggregate_id ~ '^[!-~]{1,128}$';
    other bigint;
BEGIN
    IF EXISTS (SELECT FROM outbox_hold AS h
               WHERE h.kind = 'aggregate' AND h.name = message.aggregate_id) THEN
        RETURN 'its aggregate is held, and the hold would not move with it: run `outbox unhold` first';
    END IF;
    SELECT o.id INTO other
    FROM outbox AS o
    WHERE (o.aggregate_id, o.id) > (message.aggregate_id, 0::bigint)
      AND (o.aggregate_id, o.id) <= (message.aggregate_id, 9223372036854775807)
      AND o.status IN ('pending', 'processing', 'dead')
      AND (o.id < message.id OR o.id > message.id AND (is_valid_key OR o.status = 'processing'))
    ORDER BY o.aggregate_id, o.id
    LIMIT 1;
    IF other < message.id THEN
        RETURN format('it could overtake message %s of its aggregate: resolve that one first', other);
    ELSIF other > message.id THEN
        RETURN format('message %s waits behind it and could overtake it: keep the aggregate id, '
                      'or skip it and enqueue a new message', other);
    END IF;
    -- Pending messages count too: a claim with an older snapshot may be about to take one.
    other := coalesce(
        (SELECT o.id FROM outbox AS o
         WHERE (o.aggregate_id, o.id) > (target, message.id)
           AND (o.aggregate_id, o.id) <= (target, 9223372036854775807)
           AND o.status IN ('pending', 'processing', 'dead')
         ORDER BY o.aggregate_id, o.id LIMIT 1),
        (SELECT o.id FROM outbox AS o
         WHERE (o.aggregate_id, o.id) > (target, message.id)
           AND (o.aggregate_id, o.id) <= (target, 9223372036854775807)
           AND o.status LIKE 'done' AND (o.skip_reason IS NULL OR o.first_tried_at IS NOT NULL)
         ORDER BY o.aggregate_id, o.id LIMIT 1));
    RETURN 'the new aggregate already has the later message ' || other || ', so consumers could '
        'see this one as late: choose another aggregate id, or skip it and enqueue a new message';
END
$$;

COMMENT ON FUNCTION outbox_move_refusal IS
    'Internal: why moving a message to another aggregate would break the order, or NULL';
