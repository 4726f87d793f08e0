-- Called by consumers::changes. Operator $3 takes the types $2 from the inbox $1.
-- Locks outbox_direct_route against changes, then the consumer, and waits.
-- Never zero rows: always one, with the types that were recorded.
SELECT outbox_remove_consumer($1::text, $2::text[], $3::text, $4::text) AS "removed!"
