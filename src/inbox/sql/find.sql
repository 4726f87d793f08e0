-- Called by inbox::find_received. The messages with the producer's id $1, from the source $2 if given.
-- Locks nothing.
-- Zero rows: none was received, or its record was purged.
SELECT r.message_id AS "id!"
FROM outbox_received AS r
WHERE r.producer_id = $1::text AND coalesce(r.source = $2::text, true)
LIMIT 100
