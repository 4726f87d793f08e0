-- Called by inspect::sample. Copies the last sample into this minute's slot of the ring.
-- Locks that slot.
-- Zero rows: a test cleaner has emptied outbox_sample.
--
-- The rate is that of the last minute, or of the newest 10,000 messages if they took less.
WITH finished AS MATERIALIZED (
    SELECT o.done_at, o.skip_reason IS NULL AS was_sent
    FROM outbox AS o
    WHERE o.status = 'done' AND o.done_at > now() - interval '1 minute'
    ORDER BY o.done_at DESC, o.id DESC
    LIMIT 10000
), rate AS (
    SELECT count(*) FILTER (WHERE f.was_sent)
           / CASE WHEN count(*) < 10000 THEN 60
                  ELSE greatest(extract(epoch FROM now() - min(f.done_at)), 0.1) END AS per_second
    FROM finished AS f
)
INSERT INTO outbox_sample_history
    (slot, taken_at, waiting, gated_aggregates, oldest_pending_seconds, sent_per_second)
SELECT floor(extract(epoch FROM s.taken_at) / 60)::bigint % 360, s.taken_at,
       s.pending + s.processing, s.gated_aggregates,
       greatest(extract(epoch FROM s.taken_at - s.oldest_pending_at), 0), r.per_second
FROM outbox_sample AS s, rate AS r
ON CONFLICT (slot) DO UPDATE
SET taken_at = excluded.taken_at,
    waiting = excluded.waiting,
    gated_aggregates = excluded.gated_aggregates,
    oldest_pending_seconds = excluded.oldest_pending_seconds,
    sent_per_second = excluded.sent_per_second
