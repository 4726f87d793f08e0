-- Called by inspect::failures. The recorded failures of the message $1, oldest first; at most 20.
-- Locks nothing.
-- Zero rows: it never failed, or it was erased or purged.
SELECT f.number, f.failed_at, f.error_code, f.error
FROM outbox_failure AS f
WHERE f.message_id = $1::bigint
ORDER BY f.number
