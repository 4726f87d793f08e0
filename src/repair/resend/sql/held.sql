-- Called by resend::cancel_resend, after lock.sql. Up to 500 aggregates that the resend $1 holds.
-- Locks nothing.
-- Zero rows: it holds none.
SELECT h.name AS "name!" FROM outbox_hold AS h
WHERE h.kind = 'aggregate' AND h.resend_id = $1::bigint
LIMIT 500
