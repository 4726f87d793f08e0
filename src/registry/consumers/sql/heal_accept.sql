-- Called by consumers::healing::record. Dispatcher $8 accepts the server $5, with the watermark $6 and the loss $7.
-- Locks the consumer, and waits.
-- Never zero rows: always one. It is false unless the record is still ($2, $3), on the server $4.
SELECT outbox_accept_server($1::integer, $2::text, $3::timestamptz, $4::timestamptz,
                            $5::text, $6::timestamptz, $7::jsonb, $8::text) AS "is_written!"
