-- Called by reconcile::reported. The progress of each schedule that compares with the inbox $1.
-- Locks nothing.
-- Zero rows: none has run within the last hour, which is longer than an alert remembers one.
SELECT s.progress::text AS "progress!"
FROM outbox_schedule AS s
WHERE s.inbox_source = $1::text AND s.progress IS NOT NULL AND s.lease_until > now() - interval '1 hour'
