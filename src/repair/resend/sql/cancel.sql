-- Called by resend::cancel_resend, after revoke.sql. Cancels the resend $1, and audits that.
-- Locks nothing further.
-- Never zero rows: revoke.sql has locked it while running.
WITH cancelled AS (
    UPDATE outbox_resend AS r SET state = 'cancelled', finished_at = now()
    WHERE r.id = $1::bigint AND r.state = 'running'
    RETURNING r.id, r.selected, r.resent
)
INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
SELECT $2::text, 'cancel', 'outbox', 'resend ' || c.id, $3::text, '{"state": "running"}',
       jsonb_build_object('state', 'cancelled', 'selected', c.selected, 'resent', c.resent)
FROM cancelled AS c
RETURNING id AS "id!"
