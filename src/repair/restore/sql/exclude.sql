-- Called by restore::exclusions. Ends the inbox's waits for the messages (aggregate $2, id $3) of source $1.
-- Locks those aggregates, like a receiver.
-- Never zero rows: always one, with the number of those messages that were still awaited.
SELECT outbox_exclude($1::text, $2::text[], $3::bigint[]) AS "excluded!"
