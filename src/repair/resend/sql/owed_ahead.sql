-- Called by resend::debts. The messages up to each ($2, $3) of its aggregate that one of the inboxes $1 is owed.
-- Locks nothing.
-- Zero rows: they are owed none.
SELECT DISTINCT owed.message_id AS "id!"
FROM outbox_owed(ARRAY(
    SELECT earlier.id
    FROM unnest($2::text[], $3::bigint[]) AS last (aggregate_id, id)
    CROSS JOIN LATERAL (
        SELECT o.id FROM outbox AS o
        WHERE o.aggregate_id = last.aggregate_id COLLATE "C" AND o.status LIKE 'done'
        OFFSET 0) AS earlier
    WHERE earlier.id <= last.id)) AS owed
WHERE owed.inbox = ANY ($1::text[]) AND outbox_resend_obstacle(owed.message_id, false) IS NULL
