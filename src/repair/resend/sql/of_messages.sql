-- Called by resend::resent. The latest 100 resends of each of the messages $1, oldest first.
-- Locks nothing.
-- Zero rows: none was resent.
SELECT m.id AS "message_id!", r.id AS "resend_id!", own.finished_at AS "resent_at!", own.copy_id,
       r.queue, r.started_by AS "by!", r.reason AS "reason!"
FROM unnest($1::bigint[]) AS m (id)
CROSS JOIN LATERAL (
    SELECT i.resend_id, i.finished_at, i.copy_id FROM outbox_resend_item AS i
    WHERE i.message_id = m.id AND i.result = 'resent'
    ORDER BY i.finished_at DESC LIMIT 100) AS own
JOIN outbox_resend AS r ON r.id = own.resend_id
ORDER BY own.finished_at
