-- Called by consumers::owed. Which inboxes are still owed each of the done messages $1.
-- Locks nothing.
-- Zero rows: every inbox has got them.
SELECT o.message_id AS "id!", o.inbox AS "inbox!"
FROM outbox_read_owed($1::bigint[]) AS o
ORDER BY o.message_id, o.inbox
