-- Called by dispatcher::release_lost. Releases the messages of claims whose response was lost.
-- Locks them FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: the claims took nothing or have not committed yet, or the messages were taken over.
--
-- Each claim has its own lease_owner, so no dispatcher has seen these rows. As in release.sql, the
-- attempt is refunded, and a first claim leaves no trace.
WITH forgotten AS MATERIALIZED (
    SELECT o.id, o.lease_version
    FROM outbox AS o
    WHERE o.status = 'processing'
      AND o.lease_owner = ANY ($1::text[])
    ORDER BY o.lease_until, o.id
    FOR UPDATE OF o SKIP LOCKED
)
UPDATE outbox AS o
SET status = 'pending',
    available_at = greatest(o.available_at, now()),
    attempts = greatest(o.attempts - 1, 0),
    first_tried_at = nullif(o.first_tried_at, o.lease_until - make_interval(secs => $2::double precision)),
    lease_owner = NULL,
    lease_until = NULL
FROM forgotten AS f
-- each row is locked and was checked then
WHERE o.id = ANY (ARRAY(SELECT g.id FROM forgotten AS g))
  AND o.id = f.id
  AND o.lease_version = f.lease_version
RETURNING o.id
