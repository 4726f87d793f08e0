-- Called by inbox::external::repeats. The bodies of the changed repeats of the message $1.
-- Locks nothing.
-- Zero rows: it had none, or it was erased.
SELECT p.number, p.body FROM outbox_repeat AS p WHERE p.message_id = $1::bigint
