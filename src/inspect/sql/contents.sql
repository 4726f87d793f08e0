-- Called by inspect::contents. What one row says.
-- Locks nothing.
-- Zero rows: no such id; it was never there, or it was purged.
SELECT o.headers::text AS "headers!",
       o.payload::text AS "payload!"
FROM outbox AS o
WHERE o.id = $1::bigint
