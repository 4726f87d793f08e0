-- Called by registry::release_route_lease. Ends the route lease with the key $1.
-- Locks that row, which no other dispatcher writes.
-- Zero rows: the dispatcher stopped before it had one.
DELETE FROM outbox_destination
WHERE kind = 'dispatcher'
  AND name = $1::text
