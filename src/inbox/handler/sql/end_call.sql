-- Called by handler::calls. Notes that a try of the message $1 has ended as $4, with the result $5.
-- Locks the message FOR KEY SHARE, then its row in outbox_call, and waits up to a second.
-- Never zero rows: false if the lease $2 is lost.
SELECT outbox_end_call($1::bigint, $2::bigint, $3::boolean, $4::text, $5::text) AS "is_noted!"
