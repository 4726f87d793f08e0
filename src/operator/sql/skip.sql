-- Called by operator::answer and operator::skip: the rows $1, which are dead, pending or done as $5 says, are done without ever being sent, and say why; keeps a record of it.
-- Locks the rows in id order, and waits.
-- A row that is missing from the answer has another status by now, or was claimed since the person saw it (lease_version $2 moved on).
--
-- A pending row may have others parked behind it just now, by a park.sql that still sees it pending. unpark_next.sql writes the next row
-- whether it is parked or not, as finalize.sql does: either it waits for that park.sql and unparks the row, or that one finds it changed.
WITH skipped AS MATERIALIZED (
    SELECT own.id, own.status, own.attempts, own.last_error, own.error_code, own.died_at
    FROM (SELECT d.id, d.lease_version
          FROM unnest($1::bigint[], $2::bigint[]) AS d (id, lease_version)
          ORDER BY d.id) AS death
    CROSS JOIN LATERAL (
        SELECT o.id, o.status, o.lease_version, o.attempts, o.last_error, o.error_code, o.died_at, o.skip_reason
        FROM outbox AS o
        WHERE o.id = death.id
        LIMIT 1
        FOR UPDATE OF o
    ) AS own
    WHERE own.status = $5::text
      AND own.lease_version = death.lease_version
      AND own.skip_reason IS NULL
), answered AS (
    UPDATE outbox AS o
    SET status = 'done',
        parked = false,
        done_at = now(),
        died_at = NULL,
        skip_reason = $4::text
    WHERE o.id = ANY (ARRAY(SELECT d.id FROM skipped AS d))
    RETURNING o.id, o.aggregate_id, o.status, o.skip_reason
), recorded AS (
    INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
    SELECT $3::text, 'skip', 'message', a.id::text, a.aggregate_id, a.skip_reason,
           jsonb_build_object('status', d.status, 'attempts', d.attempts, 'last_error', d.last_error,
                              'error_code', d.error_code, 'died_at', d.died_at),
           jsonb_build_object('status', a.status)
    FROM answered AS a
    JOIN skipped AS d ON d.id = a.id
    ORDER BY a.id
)
SELECT a.id AS "id!"
FROM answered AS a
