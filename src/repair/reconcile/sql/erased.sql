-- Called by reconcile::erased. Those of the messages $1 that were erased. A reader cannot see headers.
-- Locks nothing.
-- Zero rows: none was.
SELECT wanted.id AS "id!"
FROM unnest($1::bigint[]) AS wanted (id)
CROSS JOIN LATERAL (
    SELECT FROM outbox_audit AS a
    WHERE a.kind = 'message' AND a.name = wanted.id::text AND a.action = 'erase'
    LIMIT 1) AS entry
