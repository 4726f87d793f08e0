-- Called by publish::isolation. The crashes of the message $1, if at least $2 of its leases have expired in a row.
-- Locks nothing.
-- Zero rows: fewer have, or it has a record, so that its function is not called again.
SELECT o.crashes
FROM outbox AS o
WHERE o.id = $1::bigint
  AND o.expired_leases >= $2::smallint
  AND NOT EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = $1::bigint)
