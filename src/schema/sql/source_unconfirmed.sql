-- Called by schema::set_source. An unfinished message that was tried under another source than $1, if no dispatcher is running.
-- Locks nothing.
-- Zero rows: there is none.
SELECT o.id
FROM outbox AS o
WHERE o.status IN ('pending', 'processing', 'dead') AND o.first_tried_at IS NOT NULL
  AND $1::text <> (SELECT p.source FROM outbox_source_period AS p ORDER BY p.ends_at DESC LIMIT 1)
  AND NOT EXISTS (SELECT FROM outbox_destination AS d WHERE d.kind = 'dispatcher' AND d.routes_until > now())
LIMIT 1
