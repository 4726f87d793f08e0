-- Called by operator::replaced. What the message $1 said before people replaced its payload or headers, oldest first; NULL for what stayed.
-- Locks nothing.
-- Zero rows: nobody replaced it, or what it was is erased.
SELECT r.audit_id AS "audit_id!",
       r.payload::text AS payload,
       r.headers::text AS headers
FROM outbox_replaced AS r
WHERE r.message_id = $1::bigint
  AND r.audit_id > 0
ORDER BY r.message_id, r.audit_id
LIMIT 1000
