-- Called by operator::resolve. Makes the messages $1 due with their attempts reset, and audits it.
-- Locks the rows in id order, and waits.
-- A row that is missing from the result no longer has the status $5 and the lease version $2.
--
-- A `retry` in the audit log changes the idempotency key. A pending message keeps its key, as for any
-- automatic retry: its last request may have taken effect.
WITH seen AS MATERIALIZED (
    SELECT own.id, own.status, own.attempts, own.last_error, own.error_code, own.died_at
    FROM (SELECT d.id, d.lease_version
          FROM unnest($1::bigint[], $2::bigint[]) AS d (id, lease_version)
          ORDER BY d.id) AS death
    CROSS JOIN LATERAL (
        SELECT o.id, o.status, o.lease_version, o.attempts, o.last_error, o.error_code, o.died_at
        FROM outbox AS o
        WHERE o.id = death.id
        LIMIT 1
        FOR UPDATE OF o
    ) AS own
    WHERE own.status = $5::text
      AND own.lease_version = death.lease_version
), answered AS (
    UPDATE outbox AS o
    SET status = 'pending',
        -- it was parked only if a person declared it dead by hand
        parked = false,
        attempts = 0,
        available_at = now(),
        died_at = NULL
    WHERE o.id = ANY (ARRAY(SELECT d.id FROM seen AS d))
    RETURNING o.id, o.aggregate_id, o.status, o.attempts
), recorded AS (
    INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
    SELECT $3::text, CASE d.status WHEN 'dead' THEN 'retry' ELSE 'reschedule' END, 'message', a.id::text, a.aggregate_id, $4::text,
           jsonb_build_object('status', d.status, 'attempts', d.attempts, 'last_error', d.last_error,
                              'error_code', d.error_code, 'died_at', d.died_at),
           jsonb_build_object('status', a.status, 'attempts', a.attempts)
    FROM answered AS a
    JOIN seen AS d ON d.id = a.id
    ORDER BY a.id
)
SELECT a.id AS "id!"
FROM answered AS a
