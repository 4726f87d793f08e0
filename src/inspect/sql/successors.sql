-- Called by inspect::received_successors. For each producer's id $1 in the group $2, the next one that this inbox received from the sources $3.
-- Locks nothing.
-- An id that is missing from the result has no successor here, or its own record may have expired.
SELECT sent.id AS "id!", min(next.outbox_id) AS "successor!"
FROM unnest($1::bigint[], $2::text[]) AS sent (id, aggregate_id)
CROSS JOIN unnest($3::text[]) AS known (source)
CROSS JOIN LATERAL (
    SELECT r.outbox_id
    FROM outbox_received AS r
    WHERE r.aggregate_id = sent.aggregate_id AND r.source = known.source AND r.outbox_id > sent.id
    ORDER BY r.outbox_id
    LIMIT 1) AS next
WHERE NOT EXISTS (
    SELECT FROM outbox_received_expired AS e
    WHERE e.aggregate_id = sent.aggregate_id AND e.outbox_id >= sent.id
    OFFSET 0)
GROUP BY sent.id
