-- Called by operator::placeholders. The gates among $1 that hold a placeholder.
-- Locks nothing.
-- Zero rows: none does.
--
-- By the error code, since a reader's dry run may not read headers. Such a row is never claimed,
-- so its error changes only when it is repaired.
SELECT own.id AS "id!"
FROM unnest($1::bigint[]) AS gate (id)
CROSS JOIN LATERAL (
    SELECT o.id, o.lease_version, o.last_error FROM outbox AS o WHERE o.id = gate.id LIMIT 1) AS own
WHERE own.lease_version = 0 AND own.last_error LIKE 'InvalidContent:%'
