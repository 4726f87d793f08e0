-- Called by inspect::chain. For each message with a source $1 and a producer's id $2, up to $3 that its handlers enqueued here.
-- Locks nothing.
-- Zero rows: its handlers enqueued nothing here, or that was purged.
SELECT cause.source AS "source!", cause.producer_id AS "producer_id!", effect.message_id AS "id!"
FROM unnest($1::text[], $2::text[]) AS cause (source, producer_id)
CROSS JOIN LATERAL (
    -- No ORDER BY, which would read them all.
    SELECT c.message_id
    FROM outbox_cause AS c
    WHERE c.producer_id = cause.producer_id AND c.source = cause.source
    LIMIT $3::bigint) AS effect
