-- It reads the records from the newest backward, and so costs as much as there are untried ones. The id of a
-- replay is not its place in the order.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_last_tried(aggregate text, sender text, above_id bigint) RETURNS bigint
LANGUAGE plpgsql AS $$
BEGIN
    RETURN greatest(
        above_id,
        (SELECT e.outbox_id FROM outbox_received_expired AS e WHERE (e.aggregate_id, e.source) = (aggregate, sender)),
        (SELECT r.outbox_id
         FROM (SELECT r.message_id, r.outbox_id FROM outbox_received AS r
               WHERE r.aggregate_id = aggregate AND r.source = sender AND r.outbox_id > above_id
               ORDER BY r.outbox_id DESC OFFSET 0) AS r
         WHERE NOT outbox_is_untried(r.message_id)
           AND (SELECT c.original_id FROM outbox_received_cause AS c WHERE c.message_id = r.message_id) IS NULL
         LIMIT 1));
END
$$;

COMMENT ON FUNCTION outbox_last_tried IS
    'Internal: the highest producer''s id among an aggregate''s tried and finished messages, and at least above_id';
