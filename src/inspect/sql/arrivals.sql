-- Called by inbox::arrivals. This inbox's rows for the producer's ids $1 in the groups $2, if they came from one of the sources $3.
-- Locks nothing.
-- An id that is missing from the result was not received, or its record was purged.
SELECT r.message_id AS "id!"
FROM unnest($1::bigint[], $2::text[]) AS sent (id, aggregate_id)
-- A redriven message has no source.
CROSS JOIN unnest($3::text[] || 'outbox:unknown'::text) AS known (source)
CROSS JOIN LATERAL (
    SELECT r.message_id
    FROM outbox_received AS r
    WHERE r.aggregate_id = sent.aggregate_id AND r.source = known.source AND r.outbox_id = sent.id
    LIMIT 10) AS r
