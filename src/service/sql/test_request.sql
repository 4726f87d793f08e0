-- Called by Test::deliver_message, which fills in the schema. Stores a message that nothing dispatches.
-- Locks only its new row.
-- Never zero rows: the idempotency key, the producer's id, the payload as PostgreSQL prints it, and the time.
SELECT r.headers ->> 'idempotency-key', (r.body::json ->> 'id')::bigint, $4::jsonb::text, now()
FROM {schema}.outbox_test_request($1, $2, $3, $4::jsonb, $5::jsonb) AS r
