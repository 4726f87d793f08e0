-- Called by operator::answer and operator::unhold, in the same transaction and last: dispatchers that listen scan again once it commits.
-- Locks nothing of a table. At its commit the transaction waits for others that report something, for as long as they commit.
-- Always one row.
SELECT pg_notify('outbox_answered_' || 'outbox'::regclass::oid::text, '')
