-- Called by schema::source::share_queues. Lets a copy use the queues of its original, and audits who did it ($1) and why ($2).
-- Locks the rows of outbox_queue.
-- Never zero rows: the audit entry is written.
WITH shared AS (
    UPDATE outbox_queue SET is_inherited = false WHERE is_inherited RETURNING address
)
INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
SELECT $1::text, 'source', 'outbox', 'outbox', $2::text, jsonb_build_object('source', $3::text),
       jsonb_build_object('source', $3::text, 'shared_queues', ARRAY(SELECT s.address FROM shared AS s ORDER BY 1))
