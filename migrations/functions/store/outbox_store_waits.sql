-- `arrived` has the whole batch, and `admitted` what was inserted of it. A late message first stops its untried
-- successors, as a missing one does, so that it can take its place even if that has to wait.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_waits(arrived outbox_incoming[], admitted outbox_incoming[], gates integer)
RETURNS integer LANGUAGE plpgsql AS $$
BEGIN
    IF NOT outbox_follow_links(arrived) AND gates = 0 THEN
        RETURN 0;
    END IF;

    PERFORM outbox_begin_wait(m.aggregate_id, m.source, min(m.outbox_id))
    FROM unnest(admitted) AS m WHERE m.error_code LIKE '%LateArrival%'
    GROUP BY m.aggregate_id, m.source;
    PERFORM outbox_place(w.aggregate_id) FROM outbox_wait AS w
    WHERE w.aggregate_id = ANY (ARRAY(SELECT (unnest(arrived)).aggregate_id));

    -- A late message needs no operator if it has taken its place, or is still going to.
    RETURN gates - (
        SELECT count(*) FROM unnest(admitted) AS m
        WHERE m.error_code = 'LateArrival'
          AND (EXISTS (SELECT FROM outbox_wait AS w WHERE w.aggregate_id = m.aggregate_id)
               OR (SELECT o.status FROM outbox AS o WHERE o.id = coalesce(
                       (SELECT r.message_id FROM outbox_reordered AS r WHERE r.former_id = m.id), m.id)) = 'pending'));
END
$$;

COMMENT ON FUNCTION outbox_store_waits IS
    'Internal: starts and ends the waits of a stored batch, and returns how many of its gates need an operator';
