-- Called by restore::link. The aggregate types of the messages $2 that this inbox has from the source $1.
-- Locks nothing.
-- Never zero rows: one for each id. The type of a purged message is NULL.
SELECT wanted.id AS "id!",
       (SELECT (SELECT o.aggregate_type FROM outbox AS o WHERE o.id = r.message_id)
        FROM outbox_received AS r
        WHERE r.producer_id = wanted.id::text AND r.source = $1::text
        LIMIT 1) AS aggregate_type
FROM unnest($2::bigint[]) AS wanted (id)
