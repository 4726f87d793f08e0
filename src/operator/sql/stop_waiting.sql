-- Called by operator::stop_waiting. Operator $2 gives up the messages that the aggregate $1 awaits, for the reason $3.
-- Locks the aggregate's guard, then its unfinished messages in id order, and waits.
-- Zero rows: it awaited nothing.
SELECT s.source AS "source!", s.outbox_id AS "outbox_id!"
FROM outbox_stop_waiting($1::text, $2::text, $3::text) AS s
