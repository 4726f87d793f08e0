-- Called by inbox::external::repeats. The changed repeats of the message $1, without their bodies.
-- Locks nothing.
-- Zero rows: it had none, or it was erased.
SELECT p.number, p.deliveries, p.last_at FROM outbox_repeat AS p WHERE p.message_id = $1::bigint ORDER BY p.number
