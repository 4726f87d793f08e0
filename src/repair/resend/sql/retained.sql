-- Called by resend::retained. The time, and a time since which no sent message was purged.
-- Locks nothing.
-- Never zero rows: always one. `since` is NULL if nothing was ever purged.
SELECT now() AS "now!", max(b.done_before) AS since FROM outbox_purge_bound AS b
