-- Called by publish::prolong. Lets the lease $2 of the message $1 last for at least $3 more seconds.
-- Locks that row FOR UPDATE, and waits.
-- Zero rows: the lease is lost.
WITH own AS MATERIALIZED (
    SELECT o.status, o.lease_version FROM outbox AS o WHERE o.id = $1::bigint LIMIT 1 FOR UPDATE OF o
)
UPDATE outbox AS o
SET lease_until = greatest(o.lease_until, now() + make_interval(secs => $3::double precision))
WHERE o.id = $1::bigint
  AND EXISTS (SELECT FROM own WHERE own.status = 'processing' AND own.lease_version = $2::bigint)
