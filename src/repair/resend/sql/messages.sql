-- Called by resend::sent_messages. The contents of the messages $1.
-- Locks nothing.
-- A message that is missing from the result was purged.
SELECT o.id AS "id!", o.aggregate_type AS "aggregate_type!", o.aggregate_id AS "aggregate_id!",
       o.event_type AS "event_type!", o.payload::text AS "payload!", o.headers::text AS "headers!",
       o.created_at AS "created_at!"
FROM outbox AS o
WHERE o.id = ANY ($1::bigint[])
