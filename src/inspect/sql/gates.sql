-- Called by inspect::gates. Dead heads in id order after $1, at most $2; of the aggregate $3, the aggregate type $4 or the event type $5 alone, or older than $6 seconds, where these are given. With $7, also dead messages behind a head.
-- Locks nothing.
-- Zero rows: no aggregate is gated, or the last page was read.
SELECT d.id AS "id!",
       d.lease_version AS "lease_version!",
       d.aggregate_type AS "aggregate_type!",
       d.aggregate_id AS "aggregate_id!",
       d.event_type AS "event_type!",
       d.attempts AS "attempts!",
       d.last_error,
       d.created_at AS "created_at!",
       due.at AS "due_at!",
       greatest(extract(epoch FROM now() - due.at), 0)::double precision AS "age_seconds!"
FROM outbox AS d
CROSS JOIN LATERAL (SELECT outbox_due_at(d.created_at, d.scheduled_at, d.available_at, d.first_tried_at)) AS due (at)
WHERE d.status = 'dead'
  AND d.id > $1::bigint
  AND ($3::text IS NULL OR d.aggregate_id = $3::text)
  AND ($4::text IS NULL OR d.aggregate_type = $4::text)
  AND ($5::text IS NULL OR d.event_type = $5::text)
  AND ($6::double precision IS NULL OR due.at < now() - make_interval(secs => $6::double precision))
  -- One probe per row: as a join, a plan could read every unfinished row; and not in this order, the table.
  AND ($7::boolean OR NOT EXISTS (
      SELECT FROM (
          SELECT FROM outbox AS prev
          WHERE (prev.aggregate_id, prev.id) >= (d.aggregate_id, 0::bigint)
            AND (prev.aggregate_id, prev.id) < (d.aggregate_id, d.id)
            AND prev.status IN ('pending', 'processing', 'dead')
          ORDER BY prev.aggregate_id, prev.id
          LIMIT 1) AS head))
ORDER BY d.id
LIMIT $2::bigint
