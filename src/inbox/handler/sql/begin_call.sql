-- Called by handler::calls. What earlier tries say about the call of the message $1, whose key lasts $4 seconds.
-- Locks the message FOR KEY SHARE, then its row in outbox_call, and waits up to a second.
-- Zero rows: the lease $2 is lost.
SELECT c.result AS "result?", c.called_at AS "called_at?", c.is_key_expired AS "is_key_expired!"
FROM outbox_begin_call($1::bigint, $2::bigint, $3::boolean, make_interval(secs => $4::double precision)) AS c
