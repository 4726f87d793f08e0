-- Called by Store::claim. Claims heads whose lease expired since $7, up to $5 rows and $6 bytes, unless they have spent $4 attempts.
-- Locks them by lease_until FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: there is none.
--
-- Apart from claim.sql, because it is rarely needed, and because under an old snapshot the index by lease_until keeps an entry of
-- everything that was ever claimed. The order rule, holds and $3 are those of claim.sql.
WITH head AS MATERIALIZED (
    SELECT o.id, o.lease_until, o.size_bytes
    FROM outbox AS o
    LEFT JOIN LATERAL (
        SELECT d.done_below AS id
        FROM outbox AS d
        WHERE (d.aggregate_id, d.id) >= (o.aggregate_id, 0::bigint)
          AND (d.aggregate_id, d.id) < (o.aggregate_id, o.id)
          AND d.status LIKE 'done'
          AND NOT (EXISTS (SELECT FROM outbox_reopened) AND EXISTS (
              SELECT FROM outbox_reopened AS r WHERE r.aggregate_id = o.aggregate_id OFFSET 0))
        ORDER BY d.aggregate_id DESC, d.id DESC
        LIMIT 1) AS bound ON true
    WHERE o.status = 'processing'
      AND o.lease_until >= $7::timestamptz
      AND o.lease_until < now()
      AND o.attempts < $4::integer
      AND $3::jsonb -> o.aggregate_type IS DISTINCT FROM 'null'
      AND NOT EXISTS (
          SELECT FROM (
              SELECT prev.id
              FROM outbox AS prev
              WHERE (prev.aggregate_id, prev.id) >= (o.aggregate_id, coalesce(bound.id, 0))
                AND (prev.aggregate_id, prev.id) <= (o.aggregate_id, o.id)
                AND prev.status IN ('pending', 'processing', 'dead')
              ORDER BY prev.aggregate_id, prev.id
              LIMIT 1) AS unfinished
          WHERE unfinished.id < o.id)
      AND NOT (EXISTS (SELECT FROM outbox_hold) AND EXISTS (
          SELECT FROM (VALUES ('aggregate', o.aggregate_id), ('aggregate_type', o.aggregate_type),
                              ('queue', coalesce($3::jsonb ->> o.aggregate_type, $3::jsonb ->> ''))) AS its (kind, name)
          CROSS JOIN LATERAL (SELECT FROM outbox_hold AS h WHERE h.kind = its.kind AND h.name = its.name COLLATE "C" LIMIT 1) AS hold))
    ORDER BY o.lease_until, o.id
    LIMIT $5::bigint
    FOR UPDATE OF o SKIP LOCKED
), picked AS MATERIALIZED (
    SELECT h.id
    FROM (SELECT h.id, h.size_bytes, sum(h.size_bytes) OVER (ORDER BY h.lease_until, h.id) AS bytes FROM head AS h) AS h
    -- at least one, however large
    WHERE h.bytes <= $6::bigint OR h.bytes = h.size_bytes
)
UPDATE outbox AS o
SET lease_owner = $1::text, lease_until = now() + make_interval(secs => $2::double precision), lease_version = o.lease_version + 1,
    attempts = o.attempts + 1, first_tried_at = coalesce(o.first_tried_at, now()), lease_expired_at = now()
WHERE o.id = ANY (ARRAY(SELECT p.id FROM picked AS p))
RETURNING o.id AS "id?", o.lease_version AS "lease_version?", o.attempts AS "attempts?", o.aggregate_type AS "aggregate_type?",
          o.aggregate_id AS "aggregate_id?", o.event_type AS "event_type?", o.payload::text AS "payload?",
          o.headers::text AS "headers?", o.created_at AS "created_at?",
          extract(epoch FROM now() - o.created_at)::double precision AS "age?",
          nullif(extract(epoch FROM now() - o.first_tried_at), 0)::double precision AS "first_tried?"
