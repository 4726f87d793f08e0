-- Called by Outbox::write_one, which fills in the schema, inside the caller's transaction.
-- Locks the guard row of the aggregate until that transaction ends, and waits for it.
-- Never zero rows: it writes the message or fails.
SELECT {schema}.outbox_enqueue_text($1, $2, $3, $4, $5, coalesce($6, now()), $7)
