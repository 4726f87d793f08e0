-- Called by schema::pause::admit. Fails if a process with the source $1 may not use the queues $2, and else records them.
-- Locks the row of outbox_identity if it settles a move, and the rows of new queues.
-- Never zero rows: always one.
SELECT FROM outbox_admit($1::text, $2::text[])
