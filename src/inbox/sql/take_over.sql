-- Called by inbox::takeover. Operator $2 declares the queue $1 as taken over, for the reason $3.
-- Locks the row of outbox_identity, then waits for every receiver that is storing.
-- A result of 0: no aggregate waited for an earlier message of that queue.
SELECT outbox_take_over($1::text, $2::text, $3::text) AS "aggregates!"
