-- Called by claim::statements. Claims the messages that follow each lane's last one.
-- Locks them in id order, lane by lane, FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: nothing due follows these lanes, or another message must go first.
-- Parameters: owner_suffix, lease, routes, last_ids, owners, max_rows, max_bytes, horizon
-- Parameters: horizon_server
--
-- The head rule ignores the lane's own messages, since the lane sends them in order (P2). The new
-- owner is the lane's plus a suffix, so that a lost response releases only these rows.
WITH lane AS MATERIALIZED (
    SELECT l.id, l.owner, l.rows, own.aggregate_id, oldest.id AS oldest_id,
           greatest(own.done_below,
                    CASE WHEN pg_postmaster_start_time() = @horizon_server::timestamptz THEN least(oldest.id, @horizon::bigint) END) AS done_below
    FROM unnest(@last_ids::bigint[], @owners::text[], @max_rows::bigint[]) AS l (id, owner, rows)
    CROSS JOIN LATERAL (
        SELECT o.aggregate_id,
               CASE WHEN NOT EXISTS (SELECT FROM outbox_reopened AS r WHERE r.aggregate_id = o.aggregate_id OFFSET 0)
                    THEN o.done_below END AS done_below
        FROM outbox AS o
        WHERE o.id = l.id
        LIMIT 1) AS own
    CROSS JOIN LATERAL (
        SELECT o.id
        FROM outbox AS o
        WHERE (o.aggregate_id, o.id) >= (own.aggregate_id, coalesce(own.done_below, 0))
          AND (o.aggregate_id, o.id) <= (own.aggregate_id, 9223372036854775807::bigint)
          AND o.status IN ('pending', 'processing', 'dead')
        ORDER BY o.aggregate_id, o.id
        LIMIT 1) AS oldest
), extensible AS MATERIALIZED (
    SELECT l.id, l.rows, l.aggregate_id, next.id AS next_id
    FROM lane AS l
    CROSS JOIN LATERAL (
        SELECT n.aggregate_id, n.id
        FROM outbox AS n
        WHERE (n.aggregate_id, n.id) > (l.aggregate_id, l.id)
          AND (n.aggregate_id, n.id) <= (l.aggregate_id, 9223372036854775807::bigint)
          AND n.status IN ('pending', 'processing', 'dead')
        ORDER BY n.aggregate_id, n.id
        LIMIT 1) AS next
    WHERE {{ is_head("next", "l.oldest_id",
                     "prev.id <= l.id AND starts_with(prev.lease_owner, l.owner) AND prev.lease_until > now()") }}
), following AS MATERIALIZED (
    SELECT l.id AS run_id, f.aggregate_id, f.aggregate_type, f.event_type, f.id, f.place
    FROM extensible AS l
    CROSS JOIN LATERAL (
        SELECT n.aggregate_id, n.aggregate_type, n.event_type, n.id,
               row_number() OVER (ORDER BY n.aggregate_id, n.id) AS place
        FROM outbox AS n
        WHERE (n.aggregate_id, n.id) >= (l.aggregate_id, l.next_id)
          AND (n.aggregate_id, n.id) <= (l.aggregate_id, 9223372036854775807::bigint)
          AND n.status IN ('pending', 'processing', 'dead')
        ORDER BY n.aggregate_id, n.id
        LIMIT l.rows) AS f
), run AS MATERIALIZED (
    SELECT f.id, f.place, l.size_bytes, {{ is_unbroken("f") }} AS is_unbroken
    FROM following AS f
    CROSS JOIN LATERAL (
        SELECT o.size_bytes
        FROM outbox AS o
        WHERE o.aggregate_id = f.aggregate_id AND o.id = f.id AND o.status = 'pending' AND o.available_at <= now()
          -- a message that has failed before is claimed alone
          AND o.attempts = 0
        FOR UPDATE OF o SKIP LOCKED) AS l
    WHERE NOT {{ is_excepted("f") }}
      AND NOT {{ has_own_destination("f") }}
      AND NOT {{ is_held("f") }}
), picked AS MATERIALIZED (
    SELECT r.id
    FROM (SELECT r.id, sum(r.size_bytes) OVER (ORDER BY r.place, r.id ROWS UNBOUNDED PRECEDING) AS bytes
          FROM run AS r
          WHERE r.is_unbroken) AS r
    WHERE r.bytes <= @max_bytes::bigint
)
UPDATE outbox AS o
SET {{ lease("((SELECT jsonb_object_agg(l.aggregate_id, l.owner) FROM lane AS l) ->> o.aggregate_id) || @owner_suffix::text") }},
    done_below = ((SELECT jsonb_object_agg(l.aggregate_id, l.done_below) FROM lane AS l) ->> o.aggregate_id)::bigint
WHERE o.id = ANY (ARRAY(SELECT p.id FROM picked AS p))
RETURNING {{ message("o") }}, {{ direct_route_state() }}
