-- Called by Store::receipts. Where the messages $1 came from, and when they were applied.
-- Locks nothing.
-- A message that is missing from the result was not received, or its record was purged.
SELECT r.message_id AS "message_id!", r.source AS "source!", r.producer_id AS "producer_id!",
       r.received_at AS "received_at!",
       (SELECT a.applied_at FROM outbox_applied AS a WHERE a.message_id = r.message_id) AS applied_at
FROM outbox_received AS r
WHERE r.message_id = ANY ($1::bigint[])
