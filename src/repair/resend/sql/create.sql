-- Called by resend::draft_resend, after lock.sql. Creates a draft.
-- Locks the new row.
-- Never zero rows: always one.
INSERT INTO outbox_resend (id, queue_url, queue, source, holds, rate, started_by, reason)
SELECT coalesce(max(r.id), 0) + 1, $1::text, $2::text, $3::text, $4::boolean, $5::bigint, $6::text,
       $7::text
FROM outbox_resend AS r
RETURNING id AS "id!"
