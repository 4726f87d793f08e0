-- Called by resend::lease_resend. Leases the resend $1 for $2 seconds, and sets its rate to $3 if given.
-- Locks the resend, and waits.
-- Zero rows: it is leased, or not running.
UPDATE outbox_resend AS r
SET lease_version = r.lease_version + 1, rate = coalesce($3::bigint, r.rate),
    lease_until = now() + make_interval(secs => $2::double precision)
WHERE r.id = $1::bigint AND r.state = 'running' AND (r.lease_until > now()) IS NOT TRUE
RETURNING r.lease_version AS "version!"
