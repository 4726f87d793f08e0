-- Called by inspect::sample. Copies the last sample into this minute's slot of the ring. $1 aggregates are blocked without a gate.
-- Locks that slot.
-- Zero rows: a test cleaner has emptied outbox_sample.
--
-- Each rate is that of the last minute, or of the newest 10,000 messages if they took less.
WITH finished AS MATERIALIZED (
    SELECT o.done_at, o.skip_reason IS NULL AS was_sent
    FROM outbox AS o
    WHERE o.status = 'done' AND o.done_at > now() - interval '1 minute'
    ORDER BY o.done_at DESC, o.id DESC
    LIMIT 10000
), failed AS MATERIALIZED (
    SELECT f.failed_at
    FROM outbox_failure AS f
    WHERE f.failed_at > now() - interval '1 minute'
    ORDER BY f.failed_at DESC
    LIMIT 10000
), failure_rate AS (
    SELECT count(*) / CASE WHEN count(*) < 10000 THEN 60
                           ELSE greatest(extract(epoch FROM now() - min(f.failed_at)), 0.1) END AS per_second
    FROM failed AS f
), rate AS (
    SELECT count(*) FILTER (WHERE f.was_sent)
           / CASE WHEN count(*) < 10000 THEN 60
                  ELSE greatest(extract(epoch FROM now() - min(f.done_at)), 0.1) END AS per_second
    FROM finished AS f
)
INSERT INTO outbox_sample_history
    (slot, taken_at, waiting, gated_aggregates, oldest_pending_seconds, sent_per_second,
     blocked_without_gate, failures_per_second)
SELECT floor(extract(epoch FROM s.taken_at) / 60)::bigint % 360, s.taken_at,
       s.pending + s.processing + s.dead, s.gated_aggregates,
       greatest(extract(epoch FROM s.taken_at - s.oldest_pending_at), 0), r.per_second,
       $1::bigint, f.per_second
FROM outbox_sample AS s, rate AS r, failure_rate AS f
ON CONFLICT (slot) DO UPDATE
SET taken_at = excluded.taken_at,
    waiting = excluded.waiting,
    gated_aggregates = excluded.gated_aggregates,
    oldest_pending_seconds = excluded.oldest_pending_seconds,
    sent_per_second = excluded.sent_per_second,
    blocked_without_gate = excluded.blocked_without_gate,
    failures_per_second = excluded.failures_per_second
