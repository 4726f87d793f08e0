-- A late message goes directly before the first one that has its source and a higher id there. All others
-- keep the order of their arrival: nothing orders two sources, and the id of a copy or a conflicting message is
-- not its place. That of a replay puts it before its successors, but no other message before it.
--
-- The messages keep their ids for as long as those rise in the new order. The rest must move to the end.
-- The plan leaves out the messages up to `after_id`.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_reorder_plan(aggregate text, after_id bigint DEFAULT 0)
RETURNS TABLE (id bigint, place bigint, is_late boolean, is_admitted boolean, must_move boolean, was_tried boolean,
               source text, outbox_id bigint)
LANGUAGE sql STABLE AS $$
    WITH unfinished AS MATERIALIZED (
        SELECT o.id, sent.source, sent.outbox_id, sent.is_replay,
               o.lease_version = 0 AND 'LateArrival' = ANY (string_to_array(o.error_code, ',')) AS arrived_late,
               o.status = 'dead' AND o.lease_version = 0 AND o.error_code = 'LateArrival' AS is_only_late,
               -- An earlier move has cleared first_tried_at.
               o.first_tried_at IS NOT NULL
                   OR (SELECT true FROM outbox_failure AS f WHERE f.message_id = o.id LIMIT 1) AS was_tried
        FROM outbox AS o
        LEFT JOIN LATERAL (
            SELECT r.source, r.outbox_id,
                   (SELECT c.original_id FROM outbox_received_cause AS c WHERE c.message_id = o.id) IS NOT NULL AS is_replay
            FROM outbox_received AS r
            WHERE r.message_id = o.id AND r.outbox_id IS NOT NULL
              AND o.headers ->> 'outbox:id' NOT LIKE '%-conflict-%'
            LIMIT 1) AS sent ON true
        WHERE (o.aggregate_id, o.id) > (aggregate, after_id)
          AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status IN ('pending', 'processing', 'dead')
    ), placed AS (
        SELECT u.*, row_number() OVER (ORDER BY u.goes_before, u.outbox_id, u.id) AS place
        FROM (SELECT u.*,
                     CASE WHEN u.outbox_id IS NULL THEN u.id
                          ELSE least(u.id, min(u.id) FILTER (WHERE NOT u.is_replay)
                                           OVER (PARTITION BY u.source ORDER BY u.outbox_id DESC)) END AS goes_before
              FROM unfinished AS u) AS u
    )
    SELECT p.id, p.place, p.goes_before < p.id OR p.arrived_late IS TRUE, p.is_only_late IS TRUE,
           bool_or(p.id < p.previous_id) OVER (ORDER BY p.place) IS TRUE, p.was_tried IS TRUE, p.source, p.outbox_id
    FROM (SELECT p.*, lag(p.id) OVER (ORDER BY p.place) AS previous_id FROM placed AS p) AS p
$$;

COMMENT ON FUNCTION outbox_reorder_plan IS
    'Internal: the right place of each unfinished message of an aggregate';
