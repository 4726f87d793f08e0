-- Called by reconcile::retention. The schedules, for a purge with a retention of $1 seconds, or else as of the last purge.
-- Locks the schedules FOR UPDATE SKIP LOCKED, unless $1 is NULL: waits for nobody.
-- Zero rows: no schedule has stored its progress, or nothing was purged since.
SELECT s.inbox_source AS "inbox_source!", s.lease_until AS "lease_until!", s.progress::text AS "progress!",
       s.expired_before AS "expired_before!", now() AS "now!"
FROM outbox_schedules_for_purge(make_interval(secs => $1::double precision)) AS s
WHERE s.expired_before IS NOT NULL
