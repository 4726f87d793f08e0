-- Called by consumers::healing::record. Consumer $1 has committed the watermark $3 on the server $2.
-- Locks the consumer, and waits.
-- Never zero rows: always one.
SELECT true AS "is_noted!" FROM outbox_note_watermark($1::integer, $2::text, $3::timestamptz)
