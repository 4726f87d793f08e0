-- Called by inspect::gate_kinds. What determines the kinds of each of the dead messages $1.
-- Locks nothing.
-- A message that is missing from the result is not dead.
--
-- `outbox reconcile` runs this in its consumer's database, which may still have the schema of 0.9.0.
SELECT o.id AS "id!", o.aggregate_id AS "aggregate_id!", o.lease_version AS "lease_version!", o.error_code,
       -- outbox_effects finds no contradiction without one of these rows.
       ((SELECT true FROM outbox_applied AS a WHERE a.message_id = o.id LIMIT 1)
        OR (SELECT true FROM outbox_response AS s WHERE s.message_id = o.id LIMIT 1)) IS TRUE AS "has_effect!",
       -- As subqueries, these run once and not for each row.
       (SELECT has_function_privilege('outbox_effects(bigint[])', 'EXECUTE')) AS "has_privilege!",
       (SELECT to_regclass('outbox_wait') IS NOT NULL) AS "has_waits!",
       (SELECT to_regclass('outbox_call') IS NOT NULL) AS "has_calls!"
FROM unnest($1::bigint[]) AS wanted (id)
CROSS JOIN LATERAL (
    SELECT o.id, o.aggregate_id, o.status, o.lease_version, o.error_code
    FROM outbox AS o
    WHERE o.id = wanted.id
    LIMIT 1) AS o
WHERE o.status = 'dead'
