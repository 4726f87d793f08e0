-- Called by registry::troubles. Queues to which nothing goes and aggregate types without a route, as dispatchers reported last, those that last longest first.
-- Locks nothing.
-- Zero rows: no dispatcher knows of any.
SELECT d.kind AS "kind!",
       d.name AS "name!",
       d.trouble AS "trouble!",
       coalesce(d.error, '') AS "error!",
       d.since AS "since!",
       greatest(extract(epoch FROM now() - d.since), 0)::double precision AS "age_seconds!",
       d.reported_by AS "reported_by!"
FROM outbox_destination AS d
WHERE d.ends_at > now()
ORDER BY d.since, d.kind, d.name
LIMIT 1000
