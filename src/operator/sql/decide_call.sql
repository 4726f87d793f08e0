-- Called by operator::calls. Records the decision $4 about the calls of the messages $1, and audits it.
-- Locks the rows in id order, then their rows in outbox_call, and waits.
-- Never zero rows: a message that no longer has the status $3 and the lease version $2 is left alone.
SELECT true AS "is_decided!"
FROM outbox_decide_call($1::bigint[], $2::bigint[], $3::text, $4::text, $5::text, $6::text, $7::text)
