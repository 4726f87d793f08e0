-- Called by restore::gates. The latest record of each of the messages $2 that this inbox has from the source $1.
-- Locks nothing.
-- Zero rows: the records have expired since the comparison.
SELECT wanted.id AS "id!", latest.message_id, latest.received_at
FROM unnest($2::bigint[]) AS wanted (id)
CROSS JOIN LATERAL (
    SELECT r.message_id, r.received_at FROM outbox_received AS r
    WHERE r.producer_id = wanted.id::text AND r.source IN ($1::text, 'outbox:unknown')
    ORDER BY r.received_at DESC
    LIMIT 1) AS latest
