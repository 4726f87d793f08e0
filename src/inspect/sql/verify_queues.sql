-- Called by inspect::verify. The aggregate and both queues of each pair of messages ($1 before $2).
-- Locks nothing.
-- A pair that is missing from the result was purged meanwhile.
SELECT earlier.aggregate_id AS "aggregate_id!", pair.id AS "id!", earlier.queue AS "queue!",
       pair.later_id AS "later_id!", later.queue AS "later_queue!"
FROM unnest($1::bigint[], $2::bigint[]) AS pair (id, later_id)
CROSS JOIN LATERAL (
    SELECT o.aggregate_id, o.queue FROM outbox AS o WHERE o.id = pair.id LIMIT 1) AS earlier
CROSS JOIN LATERAL (
    SELECT o.aggregate_id, o.queue FROM outbox AS o WHERE o.id = pair.later_id LIMIT 1) AS later
WHERE earlier.aggregate_id = later.aggregate_id
  AND earlier.queue <> later.queue
