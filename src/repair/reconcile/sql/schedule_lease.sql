-- Called by reconcile::lease. Takes or renews the lease of schedule $1, for $4 seconds, and reads its progress.
-- Locks expired schedules, then that one, and waits.
-- Zero rows: there is no room for another schedule.
SELECT s.new_version AS "lease_version?", s.stored_progress::text AS "progress?"
FROM outbox_lease_schedule($1::text, $2::text, $3::bigint, make_interval(secs => $4::double precision)) AS s
