-- Called by reconcile::former_progress. The progress of schedule $1 of the inbox $2, for this kind of login.
-- Locks nothing, unless only another kind of login has that schedule: then as schedule_lease.sql.
-- Zero rows: there is no such schedule. The function would create it, so it is not called.
SELECT s.stored_progress::text AS "progress?"
FROM outbox_lease_schedule($1::text, $2::text, NULL, NULL) AS s
WHERE EXISTS (SELECT FROM outbox_schedule AS known WHERE split_part(known.key, ':', 2) = $1)
