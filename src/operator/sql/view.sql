-- Called by operator::audit_view. Records that the operator $2 is shown the contents of the message $1.
-- Locks nothing.
-- Zero rows: no such message.
INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, before, after)
SELECT $2::text, 'view', 'payload', o.id::text, o.aggregate_id, '{}', '{}'
FROM outbox AS o
WHERE o.id = $1::bigint
