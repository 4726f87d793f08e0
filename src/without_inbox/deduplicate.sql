-- Called by without_inbox::deduplicate, inside the consumer's own transaction.
-- Locks the marks of the aggregate until the transaction ends.
-- Never zero rows: always one.
SELECT outbox_deduplicate($1, $2, $3, $4, $5, $6) AS "result!"
