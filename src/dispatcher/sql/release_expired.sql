-- Called by dispatcher::claim. Releases messages of the types $1 ('' is all) whose lease expired since $2.
-- Locks them by lease_until FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: there is none.
--
-- For handlers, the attempt is refunded: a crash allows no comparison with other messages (P7).
-- The errors $3 keep a message visible that crashes every dispatcher. It gets the next of them, but
-- goes beyond the second only if its lease has the mark $4: see publish/isolation.rs. With the mark
-- $5 of a shutdown, it keeps its place among them, or else gets the error $6.
WITH expired AS MATERIALIZED (
    SELECT o.id
    FROM outbox AS o
    WHERE o.status = 'processing'
      AND o.lease_until >= $2::timestamptz
      AND o.lease_until < now()
      AND ARRAY[o.aggregate_type, ''] && $1::text[]
    ORDER BY o.lease_until, o.id
    LIMIT 10000
    FOR UPDATE OF o SKIP LOCKED
)
UPDATE outbox AS o
SET status = 'pending',
    available_at = greatest(o.available_at, now()),
    attempts = greatest(o.attempts - 1, 0),
    last_error = CASE WHEN strpos(o.lease_owner, $5::text) > 0
                      THEN CASE WHEN o.last_error = ANY ($3::text[]) THEN o.last_error ELSE $6::text END
                      WHEN (array_position($3::text[], o.last_error) > 1) IS NOT TRUE
                           OR right(o.lease_owner, length($4::text)) = $4::text
                      THEN ($3::text[])[least(coalesce(array_position($3::text[], o.last_error), 0) + 1,
                                              cardinality($3::text[]))]
                      ELSE o.last_error END,
    error_code = 'handler_failed',
    lease_owner = NULL,
    lease_until = NULL,
    lease_expired_at = now()
WHERE o.id = ANY (ARRAY(SELECT e.id FROM expired AS e))
