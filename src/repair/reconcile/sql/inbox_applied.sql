-- Called by reconcile::states. For each message (aggregate $1, id $2) of source $3, whether a handler has applied it.
-- Locks nothing.
-- Never zero rows: always one, whose array is in the order of the messages.
--
-- This is the usual state. Indexes show it, which spares a random read of the inbox's table for each message.
-- False says nothing: inbox_states.sql then decides.
SELECT ARRAY(
    SELECT (
        -- A conflicting or redriven copy has a record of its own.
        SELECT bool_and(
            r.producer_id = w.id::text
            AND EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = r.message_id OFFSET 0)
            AND NOT EXISTS (SELECT FROM outbox_response AS s WHERE s.message_id = r.message_id OFFSET 0)
            AND NOT EXISTS (SELECT FROM outbox AS o
                            WHERE o.aggregate_id = r.aggregate_id AND o.id = r.message_id
                              AND o.status IN ('pending', 'processing', 'dead')
                            OFFSET 0))
        -- With `source IN`, PostgreSQL 15 and 16 may read the whole aggregate for each message.
        FROM (VALUES ($3::text), ('outbox:unknown')) AS known (source)
        CROSS JOIN LATERAL (
            SELECT r.message_id, r.producer_id, r.aggregate_id FROM outbox_received AS r
            WHERE r.aggregate_id = w.aggregate_id AND r.source = known.source AND r.outbox_id = w.id
            OFFSET 0) AS r
    ) IS TRUE
    FROM unnest($1::text[], $2::bigint[]) WITH ORDINALITY AS w (aggregate_id, id, place)
    ORDER BY w.place
) AS "are_applied!"
