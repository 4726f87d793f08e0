-- Called by Store::claim. Claims the newest untried heads of the types $4 ('' is all), up to $5 rows and $6 bytes.
-- Locks them newest first FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: there is none among the 10,000 rows that became due last.
--
-- Used while a handler fails, so that a new message does not wait behind thousands of failing ones.
-- The order rule, holds and $3 are those of claim.sql. $7 is the front of the due rows.
WITH scanned AS MATERIALIZED (
    SELECT o.aggregate_id, o.aggregate_type, o.id, o.first_tried_at
    FROM outbox AS o
    WHERE o.status = 'pending' AND NOT o.parked AND o.available_at BETWEEN $7::timestamptz AND now()
    ORDER BY o.available_at DESC, o.id DESC
    LIMIT 10000
), untried AS MATERIALIZED (
    SELECT s.aggregate_id, s.aggregate_type, s.id
    FROM (SELECT DISTINCT ON (s.aggregate_id) * FROM scanned AS s ORDER BY s.aggregate_id, s.id) AS s
    WHERE s.first_tried_at IS NULL
      AND ARRAY[s.aggregate_type, ''] && $4::text[]
      AND $3::jsonb -> s.aggregate_type IS DISTINCT FROM 'null'
    ORDER BY s.id DESC
), free AS MATERIALIZED (
    SELECT n.aggregate_id, n.id
    FROM untried AS n
    WHERE n.id = (
          SELECT prev.id
          FROM outbox AS prev
          WHERE (prev.aggregate_id, prev.id) >= (n.aggregate_id, 0::bigint)
            AND (prev.aggregate_id, prev.id) <= (n.aggregate_id, n.id)
            AND prev.status IN ('pending', 'processing', 'dead')
          ORDER BY prev.aggregate_id, prev.id
          LIMIT 1)
      AND NOT (EXISTS (SELECT FROM outbox_hold) AND EXISTS (
          SELECT FROM (VALUES ('aggregate', n.aggregate_id), ('aggregate_type', n.aggregate_type),
                              ('queue', coalesce($3::jsonb ->> n.aggregate_type, $3::jsonb ->> '')))
              AS its (kind, name)
          CROSS JOIN LATERAL (
              SELECT FROM outbox_hold AS h
              WHERE h.kind = its.kind AND h.name = its.name COLLATE "C"
              LIMIT 1) AS hold))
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
    LIMIT $5::bigint
), picked AS MATERIALIZED (
    SELECT h.id
    FROM (SELECT h.id, sum(h.size_bytes) OVER (ORDER BY h.id DESC) AS bytes FROM head AS h) AS h
    WHERE h.bytes <= $6::bigint
)
UPDATE outbox AS o
SET status = 'processing', parked = false, lease_owner = $1::text,
    lease_until = now() + make_interval(secs => $2::double precision),
    lease_version = o.lease_version + 1, attempts = least(o.attempts, 2147483646) + 1,
    first_tried_at = coalesce(o.first_tried_at, now()), done_below = NULL
WHERE o.id = ANY (ARRAY(SELECT p.id FROM picked AS p))
RETURNING o.id AS "id?", o.lease_version AS "lease_version?", o.attempts AS "attempts?",
          o.aggregate_type AS "aggregate_type?", o.aggregate_id AS "aggregate_id?",
          o.event_type AS "event_type?", o.payload::text AS "payload?", o.headers::text AS "headers?",
          o.created_at AS "created_at?",
          extract(epoch FROM now() - o.created_at)::double precision AS "age?",
          nullif(extract(epoch FROM now() - o.first_tried_at), 0)::double precision AS "first_tried?"
