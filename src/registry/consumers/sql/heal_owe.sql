-- Called by consumers::healing::record. Consumer $1 is owed the lost messages $5, and those in flight.
-- Locks the consumer, then the new debts in order, and waits.
-- Never zero rows: always one. It is false unless the record is still ($2, $3), on the server $4.
SELECT outbox_owe_lost($1::integer, $2::text, $3::timestamptz, $4::timestamptz, $5::bigint[]) AS "is_written!"
