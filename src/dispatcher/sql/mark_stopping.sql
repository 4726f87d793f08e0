-- Called by publish::isolation. Notes that a shutdown has begun during the leases $2 of the messages $1.
-- Locks them FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: their results are written, or their leases are lost.
WITH leased AS MATERIALIZED (
    SELECT call.id
    FROM unnest($1::bigint[], $2::bigint[]) AS call (id, lease_version)
    CROSS JOIN LATERAL (
        SELECT o.status, o.lease_version
        FROM outbox AS o
        WHERE o.id = call.id
        LIMIT 1
        FOR UPDATE OF o SKIP LOCKED) AS own
    WHERE own.status = 'processing' AND own.lease_version = call.lease_version
)
UPDATE outbox AS o
SET stopping_in_lease = o.lease_version
WHERE o.id = ANY (ARRAY(SELECT l.id FROM leased AS l))
