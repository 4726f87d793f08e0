-- The order can be restored only if it is known, and if the records show that no successor has taken effect.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_reorder_obstacle(
    aggregate text, late bigint[], moved bigint[], OUT obstacle text, OUT obstacle_id bigint)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    last_handled bigint;
    first_late record;
BEGIN
    IF NOT outbox_knows_order(aggregate, late) THEN
        obstacle := 'unknown_order';
        RETURN;
    END IF;

    -- Unless records are required, the handler must have written one, also for what it last did here.
    IF NOT outbox_requires_apply() THEN
        SELECT o.id INTO last_handled FROM outbox AS o
        WHERE (o.aggregate_id, o.id) > (aggregate, 0) AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status LIKE 'done' AND o.skip_reason IS NULL
        ORDER BY o.aggregate_id DESC, o.id DESC LIMIT 1;
        IF (SELECT max(a.message_id) FROM outbox_applied AS a) IS NULL
            OR last_handled IS NOT NULL
               AND NOT EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = last_handled)
        THEN
            obstacle := 'no_records';
            RETURN;
        END IF;
    END IF;

    -- Of the finished successors, only a skipped one without a record has had no effect.
    FOR first_late IN
        SELECT r.source, min(r.outbox_id) AS outbox_id FROM outbox_received AS r
        WHERE r.message_id = ANY (late) GROUP BY r.source
    LOOP
        SELECT r.message_id INTO obstacle_id FROM outbox_received AS r
        WHERE r.aggregate_id = aggregate AND r.source = first_late.source AND r.outbox_id > first_late.outbox_id
          AND (SELECT c.is_dropped FROM outbox_received_cause AS c WHERE c.message_id = r.message_id) IS NOT TRUE
          AND ((SELECT o.status <> 'done' OR o.skip_reason IS NOT NULL
                FROM outbox AS o WHERE o.id = r.message_id) IS NOT TRUE
               OR (SELECT true FROM outbox_applied AS a WHERE a.message_id = r.message_id)
               -- These skips settle a message that its handler has had, and that may have been applied as a copy.
               OR (SELECT true FROM outbox_audit AS a
                   WHERE a.kind = 'message' AND a.name = r.message_id::text
                     AND (a.action = 'reapply' OR a.action = 'skip' AND a.before ->> 'status' = 'done') LIMIT 1))
        ORDER BY r.outbox_id LIMIT 1;
        IF FOUND OR EXISTS (SELECT FROM outbox_received_expired AS e
                            WHERE e.aggregate_id = aggregate AND e.source = first_late.source
                              AND e.outbox_id > first_late.outbox_id)
        THEN
            obstacle := 'applied';
            RETURN;
        END IF;
    END LOOP;

    SELECT m.obstacle, m.id INTO obstacle, obstacle_id
    FROM (SELECT o.id, CASE
                     WHEN (SELECT true FROM outbox_applied AS a WHERE a.message_id = o.id) THEN 'applied'
                     -- `--apply-again` has deleted its record.
                     WHEN (SELECT true FROM outbox_audit AS a
                           WHERE a.kind = 'message' AND a.name = o.id::text AND a.action = 'reapply' LIMIT 1)
                     THEN 'applied'
                     WHEN (SELECT true FROM outbox_response AS s WHERE (s.message_id, s.kind) = (o.id, 'success') LIMIT 1)
                          OR o.error_code = 'TransactionEnded'
                     THEN 'unrecorded'
                     WHEN o.status = 'processing' THEN 'in_flight' END AS obstacle
          FROM outbox AS o WHERE o.id = ANY (moved)) AS m
    WHERE m.obstacle IS NOT NULL
    ORDER BY m.id LIMIT 1;
END
$$;

COMMENT ON FUNCTION outbox_reorder_obstacle IS
    'Internal: why an aggregate''s order cannot be restored, or NULL, and the message that is the reason';
