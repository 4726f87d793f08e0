-- Called by dispatcher::claim. Releases messages of the types $1 ('' is all) whose lease expired since $2.
-- Locks them by lease_until FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: there is none.
--
-- For handlers, the attempt is refunded: a crash allows no comparison with other messages (P7). The error
-- keeps a message visible that crashes every dispatcher. An expiry during a shutdown is not counted, and
-- one while the function ran alone is also one of at most $3 crashes: see publish/isolation.rs.
WITH expired AS MATERIALIZED (
    SELECT o.id, o.lease_version, o.expired_leases, o.crashes,
           o.stopping_in_lease IS DISTINCT FROM o.lease_version AS counts,
           o.alone_in_lease IS NOT DISTINCT FROM o.lease_version AS was_alone
    FROM outbox AS o
    WHERE o.status = 'processing'
      AND o.lease_until >= $2::timestamptz
      AND o.lease_until < now()
      AND ARRAY[o.aggregate_type, ''] && $1::text[]
    ORDER BY o.lease_until, o.id
    LIMIT 10000
    FOR UPDATE OF o SKIP LOCKED
), counted AS MATERIALIZED (
    SELECT e.id, e.lease_version,
           least(e.expired_leases + e.counts::integer, 32767) AS expired_leases,
           least(e.crashes + (e.counts AND e.was_alone)::integer, $3::smallint) AS crashes
    FROM expired AS e
)
UPDATE outbox AS o
SET status = 'pending',
    available_at = greatest(o.available_at, now()),
    attempts = greatest(o.attempts - 1, 0),
    expired_leases = c.expired_leases,
    crashes = c.crashes,
    last_error = 'handler failed: ' || CASE
        WHEN c.crashes > 0
        THEN format('the process died while only this message''s function was running (%s of %s)', c.crashes, $3::smallint)
        WHEN c.expired_leases > 1 THEN 'the lease expired again without a result (dispatcher crash?)'
        WHEN c.expired_leases = 1 THEN 'the lease expired without a result (dispatcher crash?)'
        ELSE 'the call outlasted a shutdown: raise the grace period, or shorten the function' END,
    error_code = 'handler_failed',
    lease_owner = NULL,
    lease_until = NULL,
    lease_expired_at = now()
FROM counted AS c
-- A join alone could become a walk through the whole primary key.
WHERE o.id = ANY (ARRAY(SELECT e.id FROM expired AS e))
  AND o.id = c.id
  AND o.lease_version = c.lease_version
