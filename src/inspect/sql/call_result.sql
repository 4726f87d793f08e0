-- Called by inspect::calls. The stored result of the call of the message $1.
-- Locks nothing.
-- Zero rows: it has none.
SELECT c.result AS "result!" FROM outbox_call AS c WHERE c.message_id = $1::bigint AND c.result IS NOT NULL
