-- Called by inspect::chain. This inbox's rows for the messages with the sources $1 and the producers' ids $2.
-- Locks nothing.
-- A message that is missing from the result was not received, or its record was purged.
SELECT found.message_id AS "id!"
FROM unnest($1::text[], $2::text[]) AS wanted (source, producer_id)
CROSS JOIN LATERAL (
    -- With the source in this scan, the planner could choose the index of aggregates.
    SELECT r.message_id, r.source
    FROM outbox_received AS r
    WHERE r.producer_id = wanted.producer_id
    LIMIT 100) AS found
WHERE found.source = wanted.source
