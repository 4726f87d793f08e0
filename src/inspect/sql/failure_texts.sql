-- Called by inspect::withheld. What the handler said at the last $2 failures of each message of $1 that have a text.
-- Locks nothing.
-- Zero rows: they were erased or purged.
SELECT wanted.id AS "id!", t.number AS "number!", t.text AS "text!"
FROM unnest($1::bigint[]) AS wanted (id)
CROSS JOIN LATERAL (
    SELECT t.number, t.text FROM outbox_failure_text AS t
    WHERE t.message_id = wanted.id
    ORDER BY t.number DESC
    LIMIT $2::bigint) AS t
ORDER BY wanted.id, t.number
