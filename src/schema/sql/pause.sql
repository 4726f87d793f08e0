-- Called by schema::pause::reason. Why a process with the source $1 may not use the queues $2.
-- Locks nothing.
-- Never zero rows: always one. NULL: it may.
SELECT outbox_pause($1::text, $2::text[]) AS reason
