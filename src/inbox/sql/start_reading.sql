-- Called by inbox::start_reading. Records since when the inbox reads the queue $1, unless that is known.
-- Locks the new row.
-- Never zero rows: always one.
SELECT FROM outbox_start_reading($1::text)
