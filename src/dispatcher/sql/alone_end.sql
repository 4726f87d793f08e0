-- Called by publish::isolation. Removes the mark from the lease $2 of the message $1.
-- Locks that row, and waits.
-- Zero rows: it was not marked, or the lease is lost.
UPDATE outbox AS o
SET alone_in_lease = NULL
WHERE o.id = $1::bigint
  AND o.lease_version = $2::bigint
  AND o.alone_in_lease = $2::bigint
