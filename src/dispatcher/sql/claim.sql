-- Called by Store::claim. Takes up to $7 rows and $8 bytes out of a window of $6 due rows behind the position ($4, $5): heads of aggregates first, then, up to $10 rows, those right behind each head, in order.
-- Locks heads by available_at, then the rows behind them place by place, all FOR UPDATE SKIP LOCKED: waits for nobody.
-- Never zero rows: what was scanned, once beside every row claimed, and alone (id NULL) if there was none.
--
-- $3 has the queue of each aggregate type, at '' that of all others; null at a type whose destination is down.
--
-- NOT EXISTS is the truth about order (P2, P3); the window, the position and `parked` only decide where to scan. It is a row
-- comparison, because `aggregate_id = ... AND id < ...` lets the planner walk the primary key. It starts at the
-- aggregate's lower bound, and scans forwards: before PostgreSQL 18, the second column of a row comparison can start an index
-- scan but not end it. A stale snapshot can only over-block, so the check may come before the lock.
--
-- Claimed rows get a new bound: their head, or the horizon $11 if that is lower. The horizon counts only on the server
-- that started at $12.
--
-- Rows are locked by (aggregate_id, id): by id alone, a plan made for an empty table reads outbox_unfinished from end to end.
WITH scanned AS MATERIALIZED (
    SELECT o.aggregate_id, o.aggregate_type, o.id, o.available_at, row_number() OVER (ORDER BY o.available_at, o.id) AS nth,
           $3::jsonb -> o.aggregate_type IS NOT DISTINCT FROM 'null' AS is_excepted
    FROM outbox AS o
    WHERE o.status = 'pending'
      AND NOT o.parked
      AND o.available_at <= now()
      AND (o.available_at, o.id) > ($4::timestamptz, $5::bigint)
    ORDER BY o.available_at, o.id
    LIMIT $6::bigint
), oldest AS MATERIALIZED (
    -- Only the oldest row of an aggregate can be its head: one probe an aggregate, not one a row.
    SELECT DISTINCT ON (s.aggregate_id) s.aggregate_id, s.aggregate_type, s.id, s.nth, s.is_excepted
    FROM scanned AS s
    ORDER BY s.aggregate_id, s.id
), unblocked AS MATERIALIZED (
    -- Read, like any CTE, only as far as somebody asks for the next one: until the batch is full.
    SELECT n.aggregate_id, n.aggregate_type, n.id, n.nth, bound.id AS done_below
    FROM (SELECT * FROM oldest AS o WHERE NOT o.is_excepted ORDER BY o.nth) AS n
    LEFT JOIN LATERAL (
        SELECT d.done_below AS id
        FROM outbox AS d
        WHERE (d.aggregate_id, d.id) >= (n.aggregate_id, 0::bigint)
          AND (d.aggregate_id, d.id) < (n.aggregate_id, n.id)
          AND d.status LIKE 'done'
          AND NOT (EXISTS (SELECT FROM outbox_reopened) AND EXISTS (
              SELECT FROM outbox_reopened AS r WHERE r.aggregate_id = n.aggregate_id OFFSET 0))
        ORDER BY d.aggregate_id DESC, d.id DESC
        LIMIT 1) AS bound ON true
    WHERE NOT EXISTS (
        SELECT FROM (
            SELECT prev.id
            FROM outbox AS prev
            WHERE (prev.aggregate_id, prev.id) >= (n.aggregate_id, coalesce(bound.id, 0))
              AND (prev.aggregate_id, prev.id) <= (n.aggregate_id, n.id)
              AND prev.status IN ('pending', 'processing', 'dead')
            ORDER BY prev.aggregate_id, prev.id
            LIMIT 1) AS unfinished
        WHERE unfinished.id < n.id)
), free AS MATERIALIZED (
    SELECT n.aggregate_id, n.id, n.nth, n.done_below
    FROM unblocked AS n
    -- What an operator holds: the aggregate, its type, or the queue that it goes to.
    WHERE NOT (EXISTS (SELECT FROM outbox_hold) AND EXISTS (
          SELECT FROM (VALUES ('aggregate', n.aggregate_id), ('aggregate_type', n.aggregate_type),
                              ('queue', coalesce($3::jsonb ->> n.aggregate_type, $3::jsonb ->> ''))) AS its (kind, name)
          CROSS JOIN LATERAL (SELECT FROM outbox_hold AS h WHERE h.kind = its.kind AND h.name = its.name COLLATE "C" LIMIT 1) AS hold))
), head AS MATERIALIZED (
    SELECT l.aggregate_id, l.id, l.attempts, l.size_bytes, f.nth,
           greatest(f.done_below, CASE WHEN pg_postmaster_start_time() = $12::timestamptz THEN least(l.id, $11::bigint) END)
               AS done_below,
           l.attempts = 0 AND $9::bigint > 1 AND (
               SELECT n.status = 'pending' AND n.available_at <= now()
               FROM outbox AS n
               WHERE (n.aggregate_id, n.id) > (l.aggregate_id, l.id)
                 AND (n.aggregate_id, n.id) <= (l.aggregate_id, 9223372036854775807::bigint)
                 AND n.status IN ('pending', 'processing', 'dead')
               ORDER BY n.aggregate_id, n.id
               LIMIT 1) AS has_more
    FROM free AS f
    CROSS JOIN LATERAL (
        SELECT o.aggregate_id, o.id, o.attempts, o.size_bytes
        FROM outbox AS o
        WHERE o.aggregate_id = f.aggregate_id AND o.id = f.id AND o.status = 'pending' AND o.available_at <= now()
        FOR UPDATE OF o SKIP LOCKED) AS l
    LIMIT $7::bigint
), behind AS MATERIALIZED (
    -- All second rows before any third: what the heads left is shared evenly. Up to four times an even share is scanned, in case
    -- others have fewer. A head that has failed before runs alone: it must not use up the attempts of those behind it.
    SELECT h.id AS head_id, f.aggregate_id, f.id, f.place
    FROM (SELECT count(*) AS heads, greatest(least($7::bigint, $10::bigint) - count(*), 0) AS room FROM head) AS left_over
    JOIN head AS h ON h.has_more AND left_over.room > 0
    CROSS JOIN LATERAL (
        SELECT n.aggregate_id, n.id, row_number() OVER (ORDER BY n.aggregate_id, n.id) AS place
        FROM outbox AS n
        WHERE (n.aggregate_id, n.id) > (h.aggregate_id, h.id)
          AND (n.aggregate_id, n.id) <= (h.aggregate_id, 9223372036854775807::bigint)
          AND n.status IN ('pending', 'processing', 'dead')
        ORDER BY n.aggregate_id, n.id
        LIMIT least(greatest($9::bigint - 1, 0), 4 * (left_over.room / left_over.heads + 1))) AS f
    ORDER BY f.place, f.id
    LIMIT greatest(least($7::bigint, $10::bigint) - (SELECT count(*) FROM head), 0)
), run AS MATERIALIZED (
    SELECT h.id, 0::bigint AS place, h.size_bytes FROM head AS h
    UNION ALL
    SELECT f.id, f.place, f.size_bytes
    -- A row that is not pending, not due, or locked by somebody else ends the run before it.
    FROM (SELECT b.id, b.place, l.size_bytes, b.place = row_number() OVER (PARTITION BY b.head_id ORDER BY b.place) AS is_unbroken
          FROM behind AS b
          CROSS JOIN LATERAL (
              SELECT o.size_bytes
              FROM outbox AS o
              WHERE o.aggregate_id = b.aggregate_id AND o.id = b.id AND o.status = 'pending' AND o.available_at <= now()
              FOR UPDATE OF o SKIP LOCKED) AS l) AS f
    WHERE f.is_unbroken
), picked AS MATERIALIZED (
    SELECT r.id
    FROM (SELECT r.id, sum(r.size_bytes) OVER (ORDER BY r.place, r.id ROWS UNBOUNDED PRECEDING) AS bytes FROM run AS r) AS r
    WHERE r.bytes <= $8::bigint
), claimed AS (
    UPDATE outbox AS o
    SET status = 'processing', parked = false, lease_owner = $1::text, lease_until = now() + make_interval(secs => $2::double precision),
        lease_version = o.lease_version + 1,
        -- a count at the column's maximum stays there: one row must not fail every claim
        attempts = least(o.attempts, 2147483646) + 1, first_tried_at = coalesce(o.first_tried_at, now()),
        -- a map, because a join could be planned as a scan of the table
        done_below = ((SELECT jsonb_object_agg(h.aggregate_id, h.done_below) FROM head AS h) ->> o.aggregate_id)::bigint
    WHERE o.id = ANY (ARRAY(SELECT p.id FROM picked AS p))
    RETURNING o.id, o.lease_version, o.attempts, o.aggregate_type, o.aggregate_id, o.event_type, o.payload, o.headers, o.created_at, o.first_tried_at
), dealt AS (
    -- How many of the rows scanned this claim has dealt with: those before a head that the batch had no room for, by count or by
    -- bytes, so that the next claim scans there again.
    SELECT least((SELECT min(h.nth) - 1 FROM head AS h WHERE h.id NOT IN (SELECT p.id FROM picked AS p)),
                 CASE WHEN (SELECT count(*) FROM head) = $7::bigint THEN (SELECT max(h.nth) FROM head AS h)
                      ELSE (SELECT count(*) FROM scanned) END) AS rows
), seen AS (
    SELECT count(*) AS rows, max(s.dealt) AS dealt, count(*) FILTER (WHERE s.waits) AS waiting,
           count(*) FILTER (WHERE s.waits AND s.is_excepted) AS excepted
    FROM (SELECT s.is_excepted, d.rows AS dealt, s.nth <= d.rows AND s.id NOT IN (SELECT p.id FROM picked AS p) AS waits
          FROM scanned AS s
          CROSS JOIN dealt AS d) AS s
)
SELECT s.rows AS "rows!", coalesce(s.dealt, 0) AS "dealt!", s.waiting AS "waiting!", s.excepted AS "excepted!",
       (SELECT count(*) FROM oldest AS o WHERE NOT o.is_excepted) AS "aggregates!",
       CASE WHEN h.heads < $7::bigint THEN (SELECT count(*) FROM free) - h.heads ELSE 0 END AS "lost!", h.heads AS "heads!",
       r.available_at AS "reached_at?", r.id AS "reached_id?", now() - interval '200 milliseconds' AS "end!",
       c.id AS "id?", c.lease_version AS "lease_version?", c.attempts AS "attempts?", c.aggregate_type AS "aggregate_type?",
       c.aggregate_id AS "aggregate_id?", c.event_type AS "event_type?", c.payload::text AS "payload?", c.headers::text AS "headers?",
       c.created_at AS "created_at?", extract(epoch FROM now() - c.created_at)::double precision AS "age?",
       nullif(extract(epoch FROM now() - c.first_tried_at), 0)::double precision AS "first_tried?",
       c.id IN (SELECT m.id FROM head AS m WHERE m.has_more) AS "has_more?"
FROM seen AS s CROSS JOIN (SELECT count(*) AS heads FROM head) AS h
LEFT JOIN scanned AS r ON r.nth = s.dealt
LEFT JOIN claimed AS c ON true
-- RETURNING has no order of its own
ORDER BY c.aggregate_id, c.id
