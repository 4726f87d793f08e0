-- Called by resend::hold_for_resends, after lock.sql. Holds those of $1 that a resend other than $2 needs.
-- Locks the new holds.
-- Zero rows: they are held already, or not needed.
INSERT INTO outbox_hold (kind, name, reason, held_by, resend_id)
SELECT 'aggregate', a.name, format('resend %s: %s', r.id, r.reason), r.started_by, r.id
FROM outbox_resend AS r CROSS JOIN unnest($1::text[]) AS a (name)
WHERE r.state = 'running' AND r.holds AND r.id IS DISTINCT FROM $2::bigint
  AND a.name = (SELECT i.aggregate_id FROM outbox_resend_item AS i
                WHERE i.resend_id = r.id AND i.result = 'pending' AND i.aggregate_id <> ''
                  AND i.aggregate_id >= a.name
                ORDER BY i.aggregate_id LIMIT 1)
ON CONFLICT (kind, name) DO NOTHING
