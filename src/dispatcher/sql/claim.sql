-- Called by claim::statements. Claims heads from a window of due messages, then the runs behind them.
-- Locks heads by available_at, then their successors, all FOR UPDATE SKIP LOCKED: waits for nobody.
-- Never zero rows: the scan's statistics beside each message, or alone (id NULL) if there is none.
-- Parameters: owner, lease, routes, from_at, from_id, window, max_heads, max_bytes, run_length
-- Parameters: fill_up_to, horizon, horizon_server, excluded_retries
--
-- The head rule and the run rule of rules.sql decide what may be claimed. They are two of the
-- mechanisms in docs/internals/architecture.md#what-keeps-the-order. The window, the position and
-- `parked` only decide where to look. The statement has four steps:
--
-- 1. Heads: the `scanned` rows, the `oldest` of each aggregate, those of them that are a `head`,
--    then each `unheld_head`, and each `locked_head`.
-- 2. Runs: each `successor` of these heads, and the `run`s as far as they are unbroken and locked.
-- 3. The lease: what is `within_bytes` is `claimed`.
-- 4. For the cursor: how many rows were `passed`, and the `scan_totals`.
--
-- `done_below` lets the head rule of a later claim skip the aggregate's lower ids, so none of those
-- may be unfinished or uncommitted. A claimed message gets the id of its head, but at most `horizon`:
-- every message below that id is visible, or will be listed in outbox_reopened.
--
-- Rows are locked by (aggregate_id, id): by id alone, a plan made for an empty table reads all of
-- outbox_unfinished.
--
-- `excluded_retries` maps an aggregate type to the event types whose tried messages are left out.
WITH scanned AS MATERIALIZED (
    SELECT o.aggregate_id, o.aggregate_type, o.event_type, o.id, o.available_at,
           row_number() OVER (ORDER BY o.available_at, o.id) AS nth,
           {{ is_excepted("o") }}
               OR o.first_tried_at IS NOT NULL
                  AND (@excluded_retries::jsonb -> o.aggregate_type ? o.event_type) IS TRUE AS is_excepted
    FROM outbox AS o
    WHERE o.status = 'pending'
      AND NOT o.parked
      AND o.available_at <= now()
      AND (o.available_at, o.id) > (@from_at::timestamptz, @from_id::bigint)
    ORDER BY o.available_at, o.id
    LIMIT @window::bigint
), oldest AS MATERIALIZED (
    -- Only the oldest row of an aggregate can be its head: one index lookup per aggregate.
    SELECT DISTINCT ON (s.aggregate_id) s.aggregate_id, s.aggregate_type, s.event_type, s.id, s.nth, s.is_excepted
    FROM scanned AS s
    ORDER BY s.aggregate_id, s.id
), head AS MATERIALIZED (
    -- Evaluated lazily, so only until the batch is full.
    SELECT n.aggregate_id, n.aggregate_type, n.event_type, n.id, n.nth, bound.id AS done_below
    FROM (SELECT * FROM oldest AS o WHERE NOT o.is_excepted ORDER BY o.nth) AS n
    {{ join_bound("n") }}
    WHERE {{ is_head("n", "bound.id") }}
), unheld_head AS MATERIALIZED (
    SELECT n.aggregate_id, n.id, n.nth, n.done_below, {{ has_own_destination("n") }} AS has_own_destination
    FROM head AS n
    WHERE NOT {{ is_held("n") }}
), locked_head AS MATERIALIZED (
    SELECT l.aggregate_id, l.id, l.attempts, l.size_bytes, f.nth,
           greatest(f.done_below, CASE WHEN pg_postmaster_start_time() = @horizon_server::timestamptz THEN least(l.id, @horizon::bigint) END)
               AS done_below,
           l.attempts = 0 AND @run_length::bigint > 1 AND NOT f.has_own_destination AND (
               SELECT n.status = 'pending' AND n.available_at <= now() AND NOT {{ has_own_destination("n") }}
               FROM outbox AS n
               WHERE (n.aggregate_id, n.id) > (l.aggregate_id, l.id)
                 AND (n.aggregate_id, n.id) <= (l.aggregate_id, 9223372036854775807::bigint)
                 AND n.status IN ('pending', 'processing', 'dead')
               ORDER BY n.aggregate_id, n.id
               LIMIT 1) AS has_more
    FROM unheld_head AS f
    CROSS JOIN LATERAL (
        SELECT o.aggregate_id, o.id, o.attempts, o.size_bytes
        FROM outbox AS o
        WHERE o.aggregate_id = f.aggregate_id AND o.id = f.id AND o.status = 'pending' AND o.available_at <= now()
        FOR UPDATE OF o SKIP LOCKED) AS l
    LIMIT @max_heads::bigint
), successor AS MATERIALIZED (
    -- Second messages go before any third, so that lanes share the remaining room evenly. A lane may
    -- take four times its share, in case others have fewer. A head that has failed before runs
    -- alone: it must not spend the attempts of its successors.
    SELECT h.id AS run_id, f.aggregate_id, f.id, f.place
    FROM (SELECT count(*) AS heads, greatest(@fill_up_to::bigint - count(*), 0) AS room FROM locked_head) AS left_over
    JOIN locked_head AS h ON h.has_more AND left_over.room > 0
    CROSS JOIN LATERAL (
        SELECT n.aggregate_id, n.id, row_number() OVER (ORDER BY n.aggregate_id, n.id) AS place
        FROM outbox AS n
        WHERE (n.aggregate_id, n.id) > (h.aggregate_id, h.id)
          AND (n.aggregate_id, n.id) <= (h.aggregate_id, 9223372036854775807::bigint)
          AND n.status IN ('pending', 'processing', 'dead')
        ORDER BY n.aggregate_id, n.id
        LIMIT least(greatest(@run_length::bigint - 1, 0), 4 * (left_over.room / left_over.heads + 1))) AS f
    ORDER BY f.place, f.id
    LIMIT greatest(@fill_up_to::bigint - (SELECT count(*) FROM locked_head), 0)
), run AS MATERIALIZED (
    SELECT h.id, 0::bigint AS place, h.size_bytes FROM locked_head AS h
    UNION ALL
    SELECT f.id, f.place, f.size_bytes
    -- A message that is locked, not pending and due, or of a selected event type ends the run.
    FROM (SELECT b.id, b.place, l.size_bytes, {{ is_unbroken("b") }} AS is_unbroken
          FROM successor AS b
          CROSS JOIN LATERAL (
              SELECT o.size_bytes
              FROM outbox AS o
              WHERE o.aggregate_id = b.aggregate_id AND o.id = b.id AND o.status = 'pending' AND o.available_at <= now()
                AND NOT {{ has_own_destination("o") }}
              FOR UPDATE OF o SKIP LOCKED) AS l) AS f
    WHERE f.is_unbroken
), within_bytes AS MATERIALIZED (
    SELECT r.id
    FROM (SELECT r.id, sum(r.size_bytes) OVER (ORDER BY r.place, r.id ROWS UNBOUNDED PRECEDING) AS bytes FROM run AS r) AS r
    WHERE r.bytes <= @max_bytes::bigint
), claimed AS (
    UPDATE outbox AS o
    SET {{ lease() }},
        -- a map, because a join could be planned as a scan of the table
        done_below = ((SELECT jsonb_object_agg(h.aggregate_id, h.done_below) FROM locked_head AS h) ->> o.aggregate_id)::bigint
    WHERE o.id = ANY (ARRAY(SELECT p.id FROM within_bytes AS p))
    RETURNING o.id, o.lease_version, o.attempts, o.aggregate_type, o.aggregate_id, o.event_type, o.payload, o.headers,
              o.created_at, o.scheduled_at, o.available_at, o.first_tried_at, o.key_id, o.revision
), passed AS (
    -- The scanned rows before the first head that did not fit. The next claim resumes there.
    SELECT least((SELECT min(h.nth) - 1 FROM locked_head AS h WHERE h.id NOT IN (SELECT p.id FROM within_bytes AS p)),
                 CASE WHEN (SELECT count(*) FROM locked_head) = @max_heads::bigint THEN (SELECT max(h.nth) FROM locked_head AS h)
                      ELSE (SELECT count(*) FROM scanned) END) AS rows
), scan_totals AS (
    SELECT count(*) AS rows, max(s.passed) AS passed, count(*) FILTER (WHERE s.waits) AS waiting,
           count(*) FILTER (WHERE s.waits AND s.is_excepted) AS excepted
    FROM (SELECT s.is_excepted, d.rows AS passed, s.nth <= d.rows AND s.id NOT IN (SELECT p.id FROM within_bytes AS p) AS waits
          FROM scanned AS s
          CROSS JOIN passed AS d) AS s
)
SELECT s.rows AS "rows!", coalesce(s.passed, 0) AS "passed!", s.waiting AS "waiting!", s.excepted AS "excepted!",
       (SELECT count(*) FROM oldest AS o WHERE NOT o.is_excepted) AS "aggregates!",
       CASE WHEN h.heads < @max_heads::bigint THEN (SELECT count(*) FROM unheld_head) - h.heads ELSE 0 END AS "lost!", h.heads AS "heads!",
       r.available_at AS "reached_at?", r.id AS "reached_id?", now() - interval '200 milliseconds' AS "end!",
       {{ message("c") }}, {{ direct_route_state() }},
       c.id IN (SELECT m.id FROM locked_head AS m WHERE m.has_more) AS "has_more?"
FROM scan_totals AS s CROSS JOIN (SELECT count(*) AS heads FROM locked_head) AS h
LEFT JOIN scanned AS r ON r.nth = s.passed
LEFT JOIN claimed AS c ON true
-- RETURNING has no order of its own
ORDER BY c.aggregate_id, c.id
