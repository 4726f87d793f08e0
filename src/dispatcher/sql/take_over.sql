-- Called by claim::statements. Claims heads whose lease has expired and that have attempts left.
-- Locks them by lease_until FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: there is none.
-- Parameters: owner, lease, routes, max_attempts, max_rows, max_bytes, front
--
-- Separate from claim.sql, because it is rarely needed, and because under an old snapshot the index
-- by lease_until keeps an entry for every claim.
WITH head AS MATERIALIZED (
    SELECT o.id, o.lease_until, o.size_bytes
    FROM outbox AS o
    {{ join_bound("o") }}
    WHERE o.status = 'processing'
      AND o.lease_until >= @front::timestamptz
      AND o.lease_until < now()
      AND o.attempts < @max_attempts::integer
      AND NOT {{ is_excepted("o") }}
      AND {{ is_head("o", "bound.id") }}
      AND NOT {{ is_held("o") }}
    ORDER BY o.lease_until, o.id
    LIMIT @max_rows::bigint
    FOR UPDATE OF o SKIP LOCKED
), picked AS MATERIALIZED (
    SELECT h.id
    FROM (SELECT h.id, h.size_bytes, sum(h.size_bytes) OVER (ORDER BY h.lease_until, h.id) AS bytes FROM head AS h) AS h
    -- at least one, however large
    WHERE h.bytes <= @max_bytes::bigint OR h.bytes = h.size_bytes
)
UPDATE outbox AS o
SET {{ lease() }}, lease_expired_at = now()
WHERE o.id = ANY (ARRAY(SELECT p.id FROM picked AS p))
RETURNING {{ message("o") }}, {{ direct_route_state() }}
