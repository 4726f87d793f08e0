-- Called by operator::erase. The state of the messages $1, which no claim can take from now on.
-- Locks the rows in id order, and waits.
-- A row that is missing from the result was purged.
SELECT own.id AS "id!", own.status AS "status!", own.lease_version AS "lease_version!"
FROM (SELECT w.id FROM unnest($1::bigint[]) AS w (id) ORDER BY w.id) AS wanted
CROSS JOIN LATERAL (
    SELECT o.id, o.status, o.lease_version
    FROM outbox AS o
    WHERE o.id = wanted.id
    LIMIT 1
    FOR UPDATE OF o) AS own
