-- Called by consumers::debts. The owed messages ($1, $2), as they were sent.
-- Locks nothing.
-- A message that is missing from the result was purged, skipped, erased, or given another aggregate id.
SELECT m.id AS "id!", m.aggregate_type AS "aggregate_type!", m.aggregate_id AS "aggregate_id!",
       m.event_type AS "event_type!", m.payload::text AS "payload!", m.headers::text AS "headers!",
       m.created_at AS "created_at!"
FROM unnest($1::text[], $2::bigint[]) AS owed (aggregate_id, id)
CROSS JOIN LATERAL (SELECT * FROM outbox AS o WHERE o.id = owed.id LIMIT 1) AS m
WHERE m.aggregate_id = owed.aggregate_id AND m.skip_reason IS NULL
  AND m.headers ->> 'outbox:body' IS DISTINCT FROM 'erased'
