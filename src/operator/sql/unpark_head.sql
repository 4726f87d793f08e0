-- Called by operator::unhold, in the same transaction and after unhold.sql: the head of the aggregate $1 becomes ready.
-- Locks that row, and waits.
-- Zero rows: nothing of the aggregate is unfinished, or its head is not pending.
--
-- A statement of its own: its snapshot is younger than the end of the hold, so that it sees a head that park.sql parked
-- under the hold's lock.
UPDATE outbox AS o
SET parked = false,
    available_at = greatest(o.available_at, now())
WHERE o.id = (
    SELECT h.id
    FROM outbox AS h
    WHERE (h.aggregate_id, h.id) > ($1::text, 0::bigint)
      AND (h.aggregate_id, h.id) <= ($1::text, 9223372036854775807::bigint)
      AND h.status IN ('pending', 'processing', 'dead')
    ORDER BY h.aggregate_id, h.id
    LIMIT 1)
  AND o.status = 'pending'
RETURNING o.id AS "id!"
