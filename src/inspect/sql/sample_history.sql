-- Called by inspect::sample_history. The samples of the last six hours, oldest first; at most 360.
-- Locks nothing.
-- Zero rows: no dispatcher has run in that time.
SELECT h.taken_at, h.waiting, h.gated_aggregates, h.oldest_pending_seconds, h.sent_per_second,
       h.blocked_without_gate, h.failures_per_second
FROM outbox_sample_history AS h
WHERE h.taken_at > now() - interval '6 hours' AND h.taken_at <= now() + interval '1 minute'
ORDER BY h.taken_at
