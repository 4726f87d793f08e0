-- Called by dispatcher::add_revisions. How often operators retried or replaced each message of $1.
-- Locks nothing.
-- Zero rows: none of them was; the usual case.
SELECT m.id AS "id!", r.revision AS "revision!"
FROM unnest($1::bigint[]) AS m (id)
CROSS JOIN LATERAL (
    SELECT count(*) AS revision
    FROM outbox_audit AS a
    WHERE a.kind = 'message' AND a.name = m.id::text AND a.action IN ('retry', 'replace')) AS r
WHERE r.revision > 0
