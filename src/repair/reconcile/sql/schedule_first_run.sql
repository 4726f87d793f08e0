-- Called by reconcile::first_run. When a default schedule first compared with the inbox $1 at the place $2.
-- Locks nothing.
-- Never zero rows: always one, which is NULL if none has. A login that only reads has no say in it.
SELECT min((s.progress ->> 'first_run_at')::timestamptz) AS "first_run_at?"
FROM outbox_schedule AS s
WHERE s.inbox_source = $1::text AND s.progress ->> 'inbox_place' = $2::text AND s.key LIKE 'dispatcher:%'
