-- Called by ResendLease::fence. Extends the lease $2 of the resend $1 by $3 seconds; NULL releases it.
-- Locks the resend, and waits.
-- Zero rows: it was cancelled or taken over.
UPDATE outbox_resend AS r SET lease_until = now() + make_interval(secs => $3::double precision)
WHERE r.id = $1::bigint AND r.lease_version = $2::bigint AND r.state = 'running'
