-- Called by consumers::healing::record. Consumer $1 waits for an operator for the reason $5, or no longer does.
-- Locks the consumer, and waits.
-- Never zero rows: always one. It is false unless the record is still ($2, $3), on the server $4.
SELECT outbox_await_restore($1::integer, $2::text, $3::timestamptz, $4::timestamptz, $5::text) AS "is_written!"
