-- Called by resend::cancel_resend. Fences the process that runs the resend $1.
-- Locks the resend, and waits.
-- Zero rows: it is not running.
UPDATE outbox_resend AS r SET lease_version = r.lease_version + 1
WHERE r.id = $1::bigint AND r.state = 'running'
