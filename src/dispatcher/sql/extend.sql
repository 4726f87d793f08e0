-- Called by Session::extend. For each lane (its last message $4, the owner $5 of its first claim), claims up to $6 of the messages that follow, within $7 bytes in all.
-- Locks them in id order, lane by lane, FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: nothing due follows these lanes, or something must go first.
--
-- The order rule of claim.sql, except that a lane does not wait for its own messages: it sends them in order (P2). Any other
-- unfinished message ends the extension, also one below the lane's last. Holds, routes ($3) and the horizon ($8, $9) are as in
-- claim.sql. The new owner is the lane's with the suffix $1, so that a lost response releases only these rows.
WITH lane AS MATERIALIZED (
    SELECT l.id, l.owner, l.rows, own.aggregate_id, oldest.id AS oldest_id,
           greatest(own.done_below,
                    CASE WHEN pg_postmaster_start_time() = $9::timestamptz THEN least(oldest.id, $8::bigint) END) AS done_below
    FROM unnest($4::bigint[], $5::text[], $6::bigint[]) AS l (id, owner, rows)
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
), following AS MATERIALIZED (
    SELECT l.id AS last_id, f.aggregate_id, f.aggregate_type, f.id, f.place
    FROM lane AS l
    CROSS JOIN LATERAL (
        SELECT n.aggregate_id, n.aggregate_type, n.id, row_number() OVER (ORDER BY n.aggregate_id, n.id) AS place
        FROM outbox AS n
        WHERE (n.aggregate_id, n.id) >= (l.aggregate_id, l.oldest_id)
          AND (n.aggregate_id, n.id) <= (l.aggregate_id, 9223372036854775807::bigint)
          AND n.status IN ('pending', 'processing', 'dead')
          AND (n.id <= l.id AND starts_with(n.lease_owner, l.owner) AND n.lease_until > now()) IS NOT TRUE
        ORDER BY n.aggregate_id, n.id
        LIMIT l.rows) AS f
), run AS MATERIALIZED (
    SELECT f.id, f.place, l.size_bytes, f.place = row_number() OVER (PARTITION BY f.last_id ORDER BY f.place) AS is_unbroken
    FROM following AS f
    CROSS JOIN LATERAL (
        SELECT o.size_bytes
        FROM outbox AS o
        WHERE o.aggregate_id = f.aggregate_id AND o.id = f.id AND o.status = 'pending' AND o.available_at <= now()
          -- a message that has failed before is claimed alone
          AND o.attempts = 0
        FOR UPDATE OF o SKIP LOCKED) AS l
    WHERE f.id > f.last_id
      AND $3::jsonb -> f.aggregate_type IS DISTINCT FROM 'null'
      AND NOT (EXISTS (SELECT FROM outbox_hold) AND EXISTS (
          SELECT FROM (VALUES ('aggregate', f.aggregate_id), ('aggregate_type', f.aggregate_type),
                              ('queue', coalesce($3::jsonb ->> f.aggregate_type, $3::jsonb ->> ''))) AS its (kind, name)
          CROSS JOIN LATERAL (SELECT FROM outbox_hold AS h WHERE h.kind = its.kind AND h.name = its.name COLLATE "C" LIMIT 1) AS hold))
), picked AS MATERIALIZED (
    SELECT r.id
    FROM (SELECT r.id, sum(r.size_bytes) OVER (ORDER BY r.place, r.id ROWS UNBOUNDED PRECEDING) AS bytes
          FROM run AS r
          WHERE r.is_unbroken) AS r
    WHERE r.bytes <= $7::bigint
)
UPDATE outbox AS o
SET status = 'processing', parked = false, lease_until = now() + make_interval(secs => $2::double precision),
    lease_owner = ((SELECT jsonb_object_agg(l.aggregate_id, l.owner) FROM lane AS l) ->> o.aggregate_id) || $1::text,
    lease_version = o.lease_version + 1, attempts = o.attempts + 1, first_tried_at = coalesce(o.first_tried_at, now()),
    done_below = ((SELECT jsonb_object_agg(l.aggregate_id, l.done_below) FROM lane AS l) ->> o.aggregate_id)::bigint
WHERE o.id = ANY (ARRAY(SELECT p.id FROM picked AS p))
RETURNING o.id AS "id?", o.lease_version AS "lease_version?", o.attempts AS "attempts?", o.aggregate_type AS "aggregate_type?",
          o.aggregate_id AS "aggregate_id?", o.event_type AS "event_type?", o.payload::text AS "payload?",
          o.headers::text AS "headers?", o.created_at AS "created_at?",
          extract(epoch FROM now() - o.created_at)::double precision AS "age?",
          nullif(extract(epoch FROM now() - o.first_tried_at), 0)::double precision AS "first_tried?"
