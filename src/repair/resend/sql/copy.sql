-- Called by ResendLease::copy, after renew.sql. Appends copies of the messages $2 for the resend $1.
-- Locks the guard rows of their aggregates in order, and waits 50 ms at most.
-- Zero rows: the first aggregate is locked.
SELECT c.original_id AS "id!", c.result AS "result!", c.copy_id
FROM outbox_resend_copy($1::bigint, $2::bigint[]) AS c
