-- Called by registry::record_names. Deletes queues and aggregate types of which no dispatcher has reported anything for 30 days, and the route leases of killed dispatchers.
-- Locks these rows FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: there are none; the usual case.
DELETE FROM outbox_destination AS d
USING (SELECT o.kind, o.name
       FROM outbox_destination AS o
       WHERE o.reported_at < now() - interval '30 days'
          OR o.routes_until < now() - interval '1 hour'
       FOR UPDATE OF o SKIP LOCKED) AS old
WHERE d.kind = old.kind
  AND d.name = old.name
