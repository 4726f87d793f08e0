-- Called by inspect::blocked. What may block each of the unfinished messages $1.
-- Locks nothing.
-- A message that is missing from the result is done.
--
-- $2 maps each aggregate type to its destination, and '' to that of all others.
SELECT o.id AS "id!", o.lease_version AS "lease_version!", o.status AS "status!",
       o.aggregate_type AS "aggregate_type!", o.aggregate_id AS "aggregate_id!",
       o.event_type AS "event_type!", o.created_at AS "created_at!", o.last_error, o.error_code,
       greatest(extract(epoch FROM now() - o.created_at), 0)::double precision AS "age_seconds!",
       (SELECT first.id
        FROM outbox AS first
        WHERE (first.aggregate_id, first.id) > (o.aggregate_id, 0::bigint)
          AND (first.aggregate_id, first.id) <= (o.aggregate_id, o.id)
          AND first.status IN ('pending', 'processing', 'dead')
        ORDER BY first.aggregate_id, first.id
        LIMIT 1) = o.id AS "is_head!",
       o.status = 'pending' AND o.available_at <= now() AS "is_due!",
       hold.reason AS "hold_reason?",
       -- NULL unless it is being retried. A breaker or a long delay can keep it from failing twice.
       failure.is_repeated
FROM unnest($1::bigint[]) AS wanted (id)
CROSS JOIN LATERAL (
    SELECT o.id, o.lease_version, o.status, o.aggregate_type, o.aggregate_id, o.event_type,
           o.created_at, o.available_at, o.last_error, o.error_code
    FROM outbox AS o
    WHERE o.id = wanted.id
    LIMIT 1) AS o
LEFT JOIN LATERAL (
    SELECT h.reason
    FROM (VALUES ('aggregate', o.aggregate_id), ('aggregate_type', o.aggregate_type),
                 ('queue', coalesce($2::jsonb ->> o.aggregate_type, $2::jsonb ->> ''))) AS its (kind, name)
    CROSS JOIN LATERAL (
        SELECT h.reason FROM outbox_hold AS h
        WHERE h.kind = its.kind AND h.name = its.name COLLATE "C"
        LIMIT 1) AS h
    WHERE o.status = 'pending'
    LIMIT 1) AS hold ON true
LEFT JOIN LATERAL (
    SELECT f.failed_at < now() - interval '10 seconds'
           OR EXISTS (SELECT FROM outbox_failure AS l WHERE l.message_id = o.id AND l.number > 1 OFFSET 0)
               AS is_repeated
    FROM outbox_failure AS f
    WHERE o.status <> 'dead' AND (f.message_id, f.number) = (o.id, 1) AND f.is_open
    LIMIT 1) AS failure ON true
WHERE o.status <> 'done'
