-- Called by inspect::sample. Samples the table if the last sample is older than $1 seconds: reads a bounded number of rows by the partial indexes, however many there are, and estimates what is more than 10,000 from the catalog.
-- Locks the one row of outbox_sample, FOR UPDATE SKIP LOCKED: of a whole fleet one takes the sample, and nobody waits for it.
-- Zero rows: the last sample is young enough, or somebody else is taking one.
--
-- A clock that was set back must not end sampling: a sample from the future is too old as well.
-- $2 and $3 are where the indexes of due and of leased rows start: see fronts.sql.
--
-- A wait for a predecessor has its own alert. So its gate and the messages behind that count in no age, and as no gate.
WITH turn AS MATERIALIZED (
    SELECT s.one
    FROM outbox_sample AS s
    WHERE s.taken_at <= now() - make_interval(secs => $1::double precision)
       OR s.taken_at > now() + make_interval(secs => $1::double precision)
    FOR UPDATE OF s SKIP LOCKED
), ready AS MATERIALIZED (
    -- those that became due first, and those that become due last: the oldest of a backlog are among the former, those with
    -- the longest backoff among the latter
    (SELECT o.id, o.aggregate_id, outbox_due_at(o.created_at, o.scheduled_at, o.available_at, o.first_tried_at) AS due_at, o.attempts
     FROM outbox AS o
     WHERE o.status = 'pending' AND NOT o.parked AND o.available_at >= $2::timestamptz
     ORDER BY o.available_at, o.id
     LIMIT 1000)
    UNION
    (SELECT o.id, o.aggregate_id, outbox_due_at(o.created_at, o.scheduled_at, o.available_at, o.first_tried_at) AS due_at, o.attempts
     FROM outbox AS o
     WHERE o.status = 'pending' AND NOT o.parked AND o.available_at >= $2::timestamptz
     ORDER BY o.available_at DESC, o.id DESC
     LIMIT 1000)
    UNION
    -- scheduled messages can fill both ends, and hide those in backoff
    SELECT o.id, o.aggregate_id, outbox_due_at(o.created_at, o.scheduled_at, o.available_at, o.first_tried_at), o.attempts
    FROM (SELECT f.message_id FROM outbox_failure AS f WHERE f.is_open ORDER BY f.message_id LIMIT 100) AS retried
    CROSS JOIN LATERAL (
        SELECT o.id, o.aggregate_id, o.status, o.parked, o.attempts, o.created_at, o.scheduled_at, o.available_at, o.first_tried_at
        FROM outbox AS o
        WHERE o.id = retried.message_id
        LIMIT 1) AS o
    WHERE o.status = 'pending' AND NOT o.parked
), leased AS MATERIALIZED (
    SELECT o.id, outbox_due_at(o.created_at, o.scheduled_at, o.available_at, o.first_tried_at) AS due_at,
           o.attempts, o.lease_until
    FROM outbox AS o
    WHERE o.status = 'processing' AND o.lease_until >= $3::timestamptz
    ORDER BY o.lease_until, o.id
    LIMIT 10001
), moving AS MATERIALIZED (
    SELECT r.due_at, r.attempts
    FROM ready AS r
    WHERE NOT (EXISTS (SELECT FROM outbox_wait) AND EXISTS (
        SELECT FROM outbox_wait AS w WHERE w.aggregate_id = r.aggregate_id AND w.message_id <= r.id OFFSET 0))
    UNION ALL
    SELECT l.due_at, l.attempts FROM leased AS l
), due AS MATERIALIZED (
    SELECT o.id, o.aggregate_id, o.available_at
    FROM outbox AS o
    WHERE o.status = 'pending' AND NOT o.parked AND o.available_at >= $2::timestamptz
      AND o.available_at <= now()
    ORDER BY o.available_at, o.id
    LIMIT 1000
), dead AS MATERIALIZED (
    SELECT o.id, o.aggregate_id, outbox_due_at(o.created_at, o.scheduled_at, o.available_at, o.first_tried_at) AS due_at
    FROM outbox AS o
    WHERE o.status = 'dead'
    ORDER BY o.id
    -- a purged queue can leave so many waits that they would hide every other gate
    LIMIT CASE WHEN EXISTS (SELECT FROM outbox_wait) THEN 50001 ELSE 10001 END
), gates AS MATERIALIZED (
    SELECT d.aggregate_id, min(d.id) AS id, min(d.due_at) FILTER (WHERE d.due_at <= clock_timestamp()) AS due_at
    FROM dead AS d
    GROUP BY d.aggregate_id
), gated AS MATERIALIZED (
    SELECT g.due_at
    FROM gates AS g
    WHERE NOT (EXISTS (SELECT FROM outbox_wait) AND EXISTS (
        SELECT FROM outbox_wait AS w WHERE w.aggregate_id = g.aggregate_id AND w.message_id <= g.id OFFSET 0))
    LIMIT 10001
), behind AS MATERIALIZED (
    SELECT w.id
    FROM (SELECT g.aggregate_id, g.id FROM gates AS g LIMIT 10001) AS g
    CROSS JOIN LATERAL (
        SELECT o.id
        FROM outbox AS o
        WHERE (o.aggregate_id, o.id) > (g.aggregate_id, g.id)
          AND (o.aggregate_id, o.id) <= (g.aggregate_id, 9223372036854775807::bigint)
          AND o.status IN ('pending', 'processing', 'dead')
          AND o.status = 'pending'
        ORDER BY o.aggregate_id, o.id
        LIMIT 10000
    ) AS w
    LIMIT 10000
), counted AS MATERIALIZED (
    SELECT c.name, c.count, c.index
    FROM (VALUES
        ('ready', 'outbox_ready',
         (SELECT count(*) FROM (SELECT FROM outbox AS o WHERE o.status = 'pending' AND NOT o.parked AND o.available_at >= $2::timestamptz
                                ORDER BY o.available_at, o.id LIMIT 10001) AS few)),
        ('parked', 'outbox_parked',
         (SELECT count(*) FROM (SELECT FROM outbox AS o WHERE o.status = 'pending' AND o.parked
                                ORDER BY o.aggregate_id, o.id LIMIT 10001) AS few)),
        ('processing', 'outbox_leased', (SELECT count(*) FROM leased)),
        ('dead', 'outbox_dead', (SELECT count(*) FROM dead)),
        ('done', 'outbox_done',
         (SELECT count(*) FROM (SELECT FROM outbox AS o WHERE o.status = 'done'
                                ORDER BY o.done_at, o.id LIMIT 10001) AS few))
    ) AS c (name, index, count)
), estimated AS MATERIALIZED (
    -- an estimate that is behind must not say less than was counted
    SELECT c.name,
           CASE WHEN c.count <= 10000 THEN c.count
                ELSE greatest(c.count, (SELECT k.reltuples::bigint FROM pg_catalog.pg_class AS k
                                        WHERE k.oid = to_regclass(c.index)))
           END AS count
    FROM counted AS c
), taken AS MATERIALIZED (
    SELECT t.one,
           (SELECT sum(e.count) FROM estimated AS e WHERE e.name IN ('ready', 'parked'))::bigint AS pending,
           (SELECT e.count FROM estimated AS e WHERE e.name = 'processing') AS processing,
           (SELECT e.count FROM estimated AS e WHERE e.name = 'done') AS done,
           (SELECT e.count FROM estimated AS e WHERE e.name = 'dead') AS dead,
           (SELECT e.count FROM estimated AS e WHERE e.name = 'parked') AS parked,
           (SELECT count(*) FROM leased AS l WHERE l.lease_until < now()) AS expired_leases,
           (SELECT count(*) FROM gated) AS gated_aggregates,
           (SELECT count(*) FROM (SELECT FROM outbox_hold AS h WHERE h.kind = 'aggregate'
                                  ORDER BY h.name LIMIT 10000) AS few) AS held_aggregates,
           (SELECT count(*) FROM behind) AS waiting_behind_gates,
           (SELECT ARRAY[count(*) FILTER (WHERE m.attempts = 0), count(*) FILTER (WHERE m.attempts = 1),
                         count(*) FILTER (WHERE m.attempts = 2), count(*) FILTER (WHERE m.attempts = 3),
                         count(*) FILTER (WHERE m.attempts BETWEEN 4 AND 6),
                         count(*) FILTER (WHERE m.attempts BETWEEN 7 AND 9),
                         count(*) FILTER (WHERE m.attempts >= 10)]
            FROM moving AS m) AS by_attempts,
           (SELECT coalesce(max(m.attempts), 0) FROM moving AS m) AS highest_attempts,
           (SELECT min(m.due_at) FROM moving AS m WHERE m.due_at <= clock_timestamp()) AS oldest_pending_at,
           (SELECT min(d.available_at)
            FROM due AS d
            LEFT JOIN LATERAL (
                SELECT o.done_below AS id
                FROM outbox AS o
                WHERE (o.aggregate_id, o.id) >= (d.aggregate_id, 0::bigint)
                  AND (o.aggregate_id, o.id) < (d.aggregate_id, d.id)
                  AND o.status LIKE 'done'
                  AND NOT (EXISTS (SELECT FROM outbox_reopened) AND EXISTS (
                      SELECT FROM outbox_reopened AS r WHERE r.aggregate_id = d.aggregate_id OFFSET 0))
                ORDER BY o.aggregate_id DESC, o.id DESC
                LIMIT 1) AS bound ON true
            -- one probe per row: as NOT EXISTS it would be a join, for which stale statistics choose a bad order
            LEFT JOIN LATERAL (
                SELECT prev.id
                FROM outbox AS prev
                WHERE (prev.aggregate_id, prev.id) >= (d.aggregate_id, coalesce(bound.id, 0))
                  AND (prev.aggregate_id, prev.id) < (d.aggregate_id, d.id)
                  AND prev.status IN ('pending', 'processing', 'dead')
                ORDER BY prev.aggregate_id DESC, prev.id DESC
                LIMIT 1
            ) AS nearest ON true
            WHERE nearest.id IS NULL) AS oldest_due_at,
           (SELECT min(g.due_at) FROM gated AS g) AS oldest_gate_at,
           (SELECT o.done_at
            FROM outbox AS o
            WHERE o.status = 'done'
            ORDER BY o.done_at, o.id
            LIMIT 1) AS oldest_done_at
    FROM turn AS t
)
UPDATE outbox_sample AS s
SET taken_at = now(),
    -- everything was read before: `taken` is
    took_seconds = extract(epoch FROM clock_timestamp() - statement_timestamp()),
    pending = t.pending,
    processing = t.processing,
    done = t.done,
    dead = t.dead,
    parked = t.parked,
    expired_leases = t.expired_leases,
    gated_aggregates = t.gated_aggregates,
    held_aggregates = t.held_aggregates,
    waiting_behind_gates = t.waiting_behind_gates,
    by_attempts = t.by_attempts,
    highest_attempts = t.highest_attempts,
    oldest_pending_at = t.oldest_pending_at,
    oldest_due_at = t.oldest_due_at,
    oldest_gate_at = t.oldest_gate_at,
    oldest_done_at = t.oldest_done_at
FROM taken AS t
WHERE s.one = t.one
RETURNING s.taken_at AS "taken_at!"
