-- Called by operator::erasable. The status of the messages $1 (NULL if purged), and whether data is left.
-- Locks nothing.
-- A row that is missing from the result has no message, audit entry or record of receipt.
SELECT wanted.id AS "id!",
       own.status AS "status?",
       coalesce(own.has_data OR audit.has_data, false) AS "has_data!"
FROM unnest($1::bigint[]) AS wanted (id)
LEFT JOIN LATERAL (
    SELECT o.status,
           (o.status, o.payload, o.headers) <> ('done', 'null', '{"outbox:body": "erased"}') AS has_data
    FROM outbox AS o
    WHERE o.id = wanted.id
    LIMIT 1) AS own ON true
CROSS JOIN LATERAL (
    SELECT bool_or(trace.has_data) AS has_data
    FROM (SELECT a.before ? 'last_error'
          FROM outbox_audit AS a
          WHERE a.kind = 'message' AND a.name = wanted.id::text
          UNION ALL
          SELECT r.digest IS NOT NULL FROM outbox_received AS r WHERE r.message_id = wanted.id
         ) AS trace (has_data)) AS audit
WHERE own.status IS NOT NULL OR audit.has_data IS NOT NULL
ORDER BY wanted.id
