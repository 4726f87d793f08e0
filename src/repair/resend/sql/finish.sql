-- Called by ResendLease::release, after renew.sql. Marks the resend $1 done.
-- Locks nothing further.
-- Zero rows: some of its messages have no result.
UPDATE outbox_resend AS r SET state = 'done', finished_at = now()
WHERE r.id = $1::bigint AND r.selected = r.resent + r.purged + r.erased + r.unsendable
