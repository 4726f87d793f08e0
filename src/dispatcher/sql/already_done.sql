-- Called by dispatcher::record_again. Those of the messages $1 that were finalized as done under the lease versions $2.
-- Locks nothing.
-- Zero rows: none was; a skipped message is done too, but by an operator.
SELECT o.id AS "id!"
FROM unnest($1::bigint[], $2::bigint[]) AS v (id, lease_version)
CROSS JOIN LATERAL (
    SELECT r.id, r.status, r.lease_version, r.skip_reason
    FROM outbox AS r
    WHERE r.id = v.id
    LIMIT 1
) AS o
WHERE o.status = 'done'
  AND o.skip_reason IS NULL
  AND o.lease_version = v.lease_version
