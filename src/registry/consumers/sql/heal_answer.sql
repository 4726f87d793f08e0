-- Called by consumers::healing::record. The server $2 of consumer $1 has answered a request from the time $3.
-- Locks the consumer, and waits.
-- Never zero rows: always one.
SELECT true AS "is_noted!" FROM outbox_note_answer($1::integer, $2::text, $3::timestamptz)
