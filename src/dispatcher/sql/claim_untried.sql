-- Called by claim::statements. Claims the newest untried heads of some types ('' is all).
-- Locks them newest first FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: there is none among the 10,000 rows that became due last.
-- Parameters: owner, lease, routes, types, max_rows, max_bytes, front
--
-- Used while first tries keep failing, or a handler is down, so that a new message does not wait
-- behind thousands of such messages.
WITH scanned AS MATERIALIZED (
    SELECT o.aggregate_id, o.aggregate_type, o.event_type, o.id, o.first_tried_at
    FROM outbox AS o
    WHERE o.status = 'pending' AND NOT o.parked AND o.available_at BETWEEN @front::timestamptz AND now()
    ORDER BY o.available_at DESC, o.id DESC
    LIMIT 10000
), untried AS MATERIALIZED (
    SELECT s.aggregate_id, s.aggregate_type, s.event_type, s.id
    FROM (SELECT DISTINCT ON (s.aggregate_id) * FROM scanned AS s ORDER BY s.aggregate_id, s.id) AS s
    WHERE s.first_tried_at IS NULL
      AND CASE WHEN {{ has_own_destination("s") }} THEN ARRAY[{{ event_key("s") }}]
               ELSE ARRAY[s.aggregate_type, ''] END && @types::text[]
      AND NOT {{ is_excepted("s") }}
    ORDER BY s.id DESC
), free AS MATERIALIZED (
    SELECT n.aggregate_id, n.id
    FROM untried AS n
    {{ join_bound("n") }}
    WHERE {{ is_head("n", "bound.id") }}
      AND NOT {{ is_held("n") }}
), head AS MATERIALIZED (
    SELECT f.id, l.size_bytes
    FROM free AS f
    CROSS JOIN LATERAL (
        SELECT o.size_bytes, o.status, o.available_at
        FROM outbox AS o
        WHERE o.id = f.id
        LIMIT 1
        FOR UPDATE OF o SKIP LOCKED) AS l
    WHERE l.status = 'pending' AND l.available_at <= now()
    LIMIT @max_rows::bigint
), picked AS MATERIALIZED (
    SELECT h.id
    FROM (SELECT h.id, sum(h.size_bytes) OVER (ORDER BY h.id DESC) AS bytes FROM head AS h) AS h
    WHERE h.bytes <= @max_bytes::bigint
)
UPDATE outbox AS o
SET {{ lease() }}, done_below = NULL
WHERE o.id = ANY (ARRAY(SELECT p.id FROM picked AS p))
RETURNING {{ message("o") }}, {{ direct_route_state() }}
