-- Called by claim::statements. What the idempotency key of each message of $1 has besides, or instead of, its id.
-- Locks nothing.
-- Zero rows: no operator has retried, replaced or moved any of them; the usual case.
--
-- The revision counts retries and replacements. A moved message keeps its former key until the next of those.
SELECT m.id AS "id!", kept.former_id AS "former_id?", coalesce(kept.key_revision, r.revision) AS "revision!"
FROM unnest($1::bigint[]) AS m (id)
CROSS JOIN LATERAL (
    SELECT count(*) AS revision
    FROM outbox_audit AS a
    WHERE a.kind = 'message' AND a.name = m.id::text AND a.action IN ('retry', 'replace')) AS r
LEFT JOIN LATERAL (
    SELECT k.former_id, k.key_revision
    FROM outbox_reordered AS k
    WHERE k.message_id = m.id AND k.key_revision IS NOT NULL AND r.revision = 0
    LIMIT 1) AS kept ON true
WHERE r.revision > 0 OR kept.former_id IS NOT NULL
