-- Called by link::Linker. For each ordered message $1, the last done one that went to its destination $2.
-- Locks nothing.
-- A message that is missing from the result is unordered, or was purged.
--
-- A message that went to another SQS queue counts too, if its aggregate type has moved to this one since. $6 has
-- the present queue of each aggregate type, and under '' that of all others.
--
-- It reads at most $5 earlier messages of the aggregate (P8). One that another source than $3 may have sent is no
-- predecessor, since an inbox knows it under that source. A source's period ends $4 s after its last renewal, so
-- one that was not renewed since ours began has stopped sending.
WITH other_source AS MATERIALIZED (
    SELECT max(CASE WHEN other.ends_at - make_interval(secs => $4::double precision) <= own.started_at
                    THEN own.started_at ELSE other.ends_at END) AS sent_until
    FROM (SELECT max(p.started_at) AS started_at FROM outbox_source_period AS p WHERE p.source = $3::text) AS own
    JOIN outbox_source_period AS other ON other.source <> $3
)
SELECT m.id AS "id!", coalesce(own.first_tried_at, now()) AS "first_tried_at!",
       previous.id AS "previous_id?", previous.first_tried_at AS "previous_first_tried_at?",
       previous.aggregate_type AS "previous_aggregate_type?", previous.event_type AS "previous_event_type?",
       nullif(previous.queue, m.queue) AS "former_queue?"
FROM unnest($1::bigint[], $2::text[]) AS m (id, queue)
CROSS JOIN LATERAL (
    SELECT o.aggregate_id, o.ordered, o.first_tried_at FROM outbox AS o WHERE o.id = m.id LIMIT 1) AS own
LEFT JOIN LATERAL (
    SELECT earlier.id, earlier.first_tried_at, earlier.aggregate_type, earlier.event_type, earlier.queue
    FROM (SELECT d.id, d.first_tried_at, d.aggregate_type, d.event_type, d.queue, d.skip_reason
          FROM outbox AS d
          WHERE (d.aggregate_id, d.id) >= (own.aggregate_id, 0::bigint)
            AND (d.aggregate_id, d.id) < (own.aggregate_id, m.id)
            AND d.status LIKE 'done'
          ORDER BY d.aggregate_id DESC, d.id DESC
          LIMIT $5::bigint) AS earlier
    WHERE earlier.skip_reason IS NULL
      AND (earlier.queue = m.queue
           OR earlier.queue LIKE '%.fifo' AND earlier.queue NOT LIKE '%:%'
              AND coalesce($6::jsonb -> earlier.aggregate_type, $6::jsonb -> '') = to_jsonb(m.queue))
    LIMIT 1) AS previous ON (previous.first_tried_at < (SELECT s.sent_until FROM other_source AS s)) IS NOT TRUE
WHERE own.ordered
