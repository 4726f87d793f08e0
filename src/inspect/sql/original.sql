-- Called by inspect::original. What outbox_enqueue_or_gate was given for the message $1.
-- Locks nothing.
-- Zero rows: the message was valid, or it is erased or purged.
SELECT r.original_fields ->> 'aggregate_type' AS aggregate_type,
       r.original_fields ->> 'aggregate_id' AS aggregate_id,
       r.original_fields ->> 'event_type' AS event_type,
       r.original_fields ->> 'available_at' AS available_at,
       r.original_headers AS headers,
       r.original_payload AS payload
FROM outbox_replaced AS r
WHERE r.message_id = $1::bigint AND r.audit_id = 0
