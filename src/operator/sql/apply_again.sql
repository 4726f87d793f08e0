-- Called by operator::apply_again. Has the contradicted messages $1, at the lease versions $2, applied again.
-- Locks them in id order, each followed by its aggregate's record or guard, and waits up to 5 s.
-- Zero rows: no done message was copied.
SELECT c.id AS "id!" FROM outbox_apply_again($1::bigint[], $2::bigint[], $3::text, $4::text) AS c (id)
