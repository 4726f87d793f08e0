-- Called by without_inbox::is_new, inside the consumer's own transaction. Raises the mark of the aggregate $1 to the message $2.
-- Locks the row of the aggregate until the transaction ends; waits for another consumer that applies a message of it just now.
-- Zero rows: this message was applied before, or a later one was.
INSERT INTO outbox_consumed AS c (aggregate_id, last_id)
VALUES ($1::text, $2::bigint)
ON CONFLICT (aggregate_id) DO UPDATE SET last_id = excluded.last_id
WHERE c.last_id < excluded.last_id
RETURNING last_id
