-- Called by inspect::blocked. What may block each of the unfinished messages $1.
-- Locks nothing.
-- A message that is missing from the result is done.
--
-- $2 maps each aggregate type to its destination, and '' to that of all others.
SELECT o.id AS "id!", o.lease_version AS "lease_version!", o.status AS "status!",
       o.aggregate_type AS "aggregate_type!", o.aggregate_id AS "aggregate_id!",
       o.event_type AS "event_type!", o.created_at AS "created_at!", o.last_error, o.error_code,
       blocked.since AS "since!",
       greatest(date_part('epoch', now() - blocked.since), 0) AS "age_seconds!",
       CASE WHEN behind.due_at IS NOT NULL THEN o.available_at END AS scheduled_for,
       head.id = o.id AS "is_head!",
       o.status = 'pending' AND o.available_at <= now() AS "is_due!",
       hold.reason AS "hold_reason?",
       -- NULL unless it is being retried. A breaker or a long delay can keep it from failing twice.
       failure.is_repeated
FROM unnest($1::bigint[]) AS wanted (id)
CROSS JOIN LATERAL (
    SELECT o.id, o.lease_version, o.status, o.aggregate_type, o.aggregate_id, o.event_type,
           o.created_at, o.scheduled_at, o.available_at, o.first_tried_at, o.last_error, o.error_code
    FROM outbox AS o
    WHERE o.id = wanted.id
    LIMIT 1) AS o
LEFT JOIN LATERAL (
    SELECT first.id
    FROM outbox AS first
    WHERE (first.aggregate_id, first.id) > (o.aggregate_id, 0::bigint)
      AND (first.aggregate_id, first.id) <= (o.aggregate_id, o.id)
      AND first.status IN ('pending', 'processing', 'dead')
    ORDER BY first.aggregate_id, first.id
    LIMIT 1) AS head ON true
LEFT JOIN LATERAL (
    SELECT h.reason
    FROM (VALUES ('aggregate', o.aggregate_id), ('aggregate_type', o.aggregate_type),
                 ('queue', coalesce($2::jsonb ->> o.aggregate_type, $2::jsonb ->> ''))) AS its (kind, name)
    CROSS JOIN LATERAL (
        SELECT h.reason FROM outbox_hold AS h
        WHERE h.kind = its.kind AND h.name = its.name COLLATE "C"
        LIMIT 1) AS h
    WHERE o.status = 'pending'
    UNION ALL
    -- As is_held in the dispatcher's rules.sql.
    SELECT h.reason FROM outbox_hold AS h
    WHERE o.status = 'pending' AND h.kind = 'queue' AND h.name > 'inbox:' AND h.name < 'inbox;'
      AND coalesce($2::jsonb ->> o.aggregate_type, $2::jsonb ->> '')
              = ANY ((SELECT outbox_held_routes($2::jsonb))::text[])
      AND string_to_array(h.name, '+')
              && string_to_array(coalesce($2::jsonb ->> o.aggregate_type, $2::jsonb ->> ''), '+')
    LIMIT 1) AS hold ON true
LEFT JOIN LATERAL (
    SELECT f.failed_at < now() - interval '10 seconds'
           OR EXISTS (SELECT FROM outbox_failure AS l WHERE l.message_id = o.id AND l.number > 1 OFFSET 0)
               AS is_repeated
    FROM outbox_failure AS f
    WHERE o.status <> 'dead' AND (f.message_id, f.number) = (o.id, 1) AND f.is_open
    LIMIT 1) AS failure ON true
-- For a scheduled head: since when one of the next 100 messages, or the newest, has been due.
LEFT JOIN LATERAL (
    SELECT min(outbox_due_at(w.created_at, w.scheduled_at, w.available_at, w.first_tried_at)) AS due_at
    FROM ((SELECT w.created_at, w.scheduled_at, w.available_at, w.first_tried_at
           FROM outbox AS w
           WHERE (w.aggregate_id, w.id) > (o.aggregate_id, o.id)
             AND (w.aggregate_id, w.id) <= (o.aggregate_id, 9223372036854775807::bigint)
             AND w.status IN ('pending', 'processing', 'dead')
           ORDER BY w.aggregate_id, w.id
           LIMIT 100)
          UNION ALL
          (SELECT w.created_at, w.scheduled_at, w.available_at, w.first_tried_at
           FROM outbox AS w
           WHERE (w.aggregate_id, w.id) > (o.aggregate_id, o.id)
             AND (w.aggregate_id, w.id) <= (o.aggregate_id, 9223372036854775807::bigint)
             AND w.status IN ('pending', 'processing', 'dead')
           ORDER BY w.aggregate_id DESC, w.id DESC
           LIMIT 1)) AS w
    WHERE o.status = 'pending' AND o.first_tried_at IS NULL AND o.available_at > now()
      AND head.id = o.id AND w.available_at <= now()) AS behind ON true
CROSS JOIN LATERAL (
    SELECT least(outbox_due_at(o.created_at, o.scheduled_at, o.available_at, o.first_tried_at), behind.due_at))
    AS blocked (since)
WHERE o.status <> 'done'
