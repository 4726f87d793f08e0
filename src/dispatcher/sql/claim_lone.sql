-- Called by claim::statements. Claims the due messages that are alone in their aggregates.
-- Locks them by available_at, FOR UPDATE SKIP LOCKED: waits for nobody.
-- Never zero rows: the size of the scan beside each message, or alone (id NULL) if there is none.
-- Parameters: owner, lease, routes, from_at, from_id, max_rows, max_bytes, horizon, horizon_server
--
-- The usual case of claim.sql in live traffic, with a plan that costs less to start. It leaves to
-- that statement whatever is blocked, has a successor, or exceeds its share of the bytes.
--
-- At 200 messages/s, that saves 15% of the CPU time of PostgreSQL and the dispatcher together,
-- including the enqueues, and 4% of the median latency. It saves no requests. benches/README.md has
-- the method.
WITH scanned AS MATERIALIZED (
    SELECT o.aggregate_id, o.aggregate_type, o.event_type, o.id
    FROM outbox AS o
    WHERE o.status = 'pending'
      AND NOT o.parked
      AND o.available_at <= now()
      AND (o.available_at, o.id) > (@from_at::timestamptz, @from_id::bigint)
    ORDER BY o.available_at, o.id
    LIMIT @max_rows::bigint
), claimed AS (
    UPDATE outbox AS o
    SET {{ lease() }},
        done_below = CASE WHEN pg_postmaster_start_time() = @horizon_server::timestamptz
                          THEN least(o.id, @horizon::bigint) END
    WHERE o.id = ANY (ARRAY(
        SELECT l.id
        FROM (SELECT s.aggregate_id, s.id
              FROM scanned AS s
              {{ join_bound("s") }}
              WHERE {{ is_head("s", "bound.id") }}
                AND NOT {{ is_excepted("s") }}
                AND NOT {{ is_held("s") }}
                AND (SELECT n.id
                     FROM outbox AS n
                     WHERE (n.aggregate_id, n.id) > (s.aggregate_id, s.id)
                       AND (n.aggregate_id, n.id) <= (s.aggregate_id, 9223372036854775807::bigint)
                       AND n.status IN ('pending', 'processing', 'dead')
                     ORDER BY n.aggregate_id, n.id
                     LIMIT 1) IS NULL
              OFFSET 0) AS f
        CROSS JOIN LATERAL (
            SELECT o.id
            FROM outbox AS o
            WHERE o.aggregate_id = f.aggregate_id AND o.id = f.id AND o.status = 'pending'
              AND o.available_at <= now() AND o.size_bytes * @max_rows::bigint <= @max_bytes::bigint
            FOR UPDATE OF o SKIP LOCKED) AS l))
    RETURNING o.id, o.lease_version, o.attempts, o.aggregate_type, o.aggregate_id, o.event_type,
              o.payload, o.headers, o.created_at, o.scheduled_at, o.available_at, o.first_tried_at, o.key_id, o.revision
)
SELECT s.rows AS "rows!", now() - interval '200 milliseconds' AS "end!",
       {{ message("c") }}, {{ direct_route_state() }}
FROM (SELECT count(*) AS rows FROM scanned) AS s
LEFT JOIN claimed AS c ON true
