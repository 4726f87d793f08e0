-- Called by inspect::verify. Up to $1 messages whose lease ended more than a minute ago, or ends later than any dispatcher's would, and that somebody should have taken over.
-- Locks nothing.
-- Zero rows: none; the usual case.
--
-- Not those behind an unfinished message, nor what a person holds: nobody may take them over. Which types a queue is for
-- only dispatchers know, so that a hold of any queue excuses every lease.
SELECT o.id AS "id!",
       o.aggregate_id AS "aggregate_id!",
       o.lease_version AS "lease_version!"
FROM outbox AS o
WHERE o.status = 'processing'
  -- a difference, and no two bounds: PostgreSQL would collect what is between them from every index that it can think of
  AND o.lease_until - now() NOT BETWEEN interval '-1 minute' AND (
      -- A route lease is as long as its dispatcher's --lease, and stays for an hour after a crash.
      SELECT greatest(interval '5 minutes', max(d.routes_until - d.reported_at) + interval '1 minute')
      FROM outbox_destination AS d
      WHERE d.kind = 'dispatcher')
  AND NOT EXISTS (
      SELECT FROM (
          SELECT FROM outbox AS prev
          WHERE (prev.aggregate_id, prev.id) >= (o.aggregate_id, 0::bigint)
            AND (prev.aggregate_id, prev.id) < (o.aggregate_id, o.id)
            AND prev.status IN ('pending', 'processing', 'dead')
          ORDER BY prev.aggregate_id DESC, prev.id DESC
          LIMIT 1) AS nearest)
  AND NOT EXISTS (
      SELECT FROM (
          SELECT FROM outbox_hold AS h
          WHERE h.kind = 'queue'
             OR h.kind = 'aggregate' AND h.name = o.aggregate_id
             OR h.kind = 'aggregate_type' AND h.name = o.aggregate_type COLLATE "C"
          LIMIT 1) AS hold)
ORDER BY o.lease_until, o.id
LIMIT $1::bigint
