-- Called by inspect::gate_kinds. The gate of each of the aggregates $1 that waits for a predecessor.
-- Locks nothing.
-- Zero rows: none of them waits.
SELECT w.message_id AS "message_id!"
FROM outbox_wait AS w
WHERE w.aggregate_id = ANY ($1::text[])
