-- Called by restore::exclusions. Lets the inbox go on without the messages (aggregate $3, id $4) of source $2.
-- Locks those aggregates, like a receiver.
-- Never zero rows: always one. It counts those that were still open, and is NULL if the inbox's key is not $1.
SELECT outbox_leave_out($1::text, $2::text, $3::text[], $4::bigint[], $5::text[]) AS "excluded?"
