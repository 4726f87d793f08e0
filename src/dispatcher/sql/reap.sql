-- Called by dispatcher::reap. Marks messages dead whose last lease expired since $3, except of the types $4 ('' is all).
-- Locks leased rows by lease_until, FOR UPDATE SKIP LOCKED: waits for nobody, and a finalize in progress wins.
-- Zero rows: no such row; the usual case.
WITH spent AS MATERIALIZED (
    SELECT o.id
    FROM outbox AS o
    WHERE o.status = 'processing'
      AND o.lease_until >= $3::timestamptz
      AND o.lease_until < now()
      AND o.attempts >= $1::integer
      AND NOT ARRAY[o.aggregate_type, ''] && $4::text[]
    ORDER BY o.lease_until, o.id
    LIMIT $2::bigint
    FOR UPDATE OF o SKIP LOCKED
)
UPDATE outbox AS o
SET status = 'dead',
    died_at = now(),
    newest_at_death = (SELECT n.id FROM outbox AS n ORDER BY n.id DESC LIMIT 1),
    last_error = 'lease expired after max attempts (worker crash?)',
    error_code = 'failed',
    lease_owner = NULL,
    lease_until = NULL,
    lease_expired_at = now()
-- a join to the ids could become a walk through the whole primary key; each row is locked and was checked then
WHERE o.id = ANY (ARRAY(SELECT s.id FROM spent AS s))
RETURNING o.id
