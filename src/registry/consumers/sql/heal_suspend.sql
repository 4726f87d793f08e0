-- Called by consumers::healing::record. Consumer $1 has the server $5, if its record is still ($2, $3) on $4.
-- Locks the consumer, and waits.
-- Never zero rows: always one. The caller reads the record again.
SELECT true AS "is_called!"
FROM outbox_suspend_consumer($1::integer, $2::text, $3::timestamptz, $4::timestamptz, $5::text)
