-- Called by operator::answer for a retry: the dead rows $1 are sent again, each with its attempts afresh; keeps a record of it.
-- Locks the rows in id order, and waits.
-- A row that is missing from the answer is no longer dead, or no longer the death the person saw (lease_version $2 moved on).
WITH dead AS MATERIALIZED (
    SELECT own.id, own.status, own.attempts, own.last_error, own.died_at
    FROM (SELECT d.id, d.lease_version
          FROM unnest($1::bigint[], $2::bigint[]) AS d (id, lease_version)
          ORDER BY d.id) AS death
    CROSS JOIN LATERAL (
        SELECT o.id, o.status, o.lease_version, o.attempts, o.last_error, o.died_at
        FROM outbox AS o
        WHERE o.id = death.id
        LIMIT 1
        FOR UPDATE OF o
    ) AS own
    WHERE own.status = 'dead'
      AND own.lease_version = death.lease_version
), answered AS (
    UPDATE outbox AS o
    SET status = 'pending',
        -- it was parked only if a person declared it dead by hand
        parked = false,
        attempts = 0,
        available_at = now(),
        died_at = NULL
    WHERE o.id = ANY (ARRAY(SELECT d.id FROM dead AS d))
    RETURNING o.id, o.aggregate_id, o.status, o.attempts
), recorded AS (
    INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
    SELECT $3::text, 'retry', 'message', a.id::text, a.aggregate_id, $4::text,
           jsonb_build_object('status', d.status, 'attempts', d.attempts, 'last_error', d.last_error, 'died_at', d.died_at),
           jsonb_build_object('status', a.status, 'attempts', a.attempts)
    FROM answered AS a
    JOIN dead AS d ON d.id = a.id
    ORDER BY a.id
)
SELECT a.id AS "id!"
FROM answered AS a
