-- Called by Store::unapplied. The $2 messages below the id $1, and whether each was applied.
-- Locks nothing. Each step is a statement, so that no snapshot is held over the whole table.
-- Zero rows: all were read.
SELECT o.id AS "id!", o.aggregate_id AS "aggregate_id!", o.queue,
       o.status = 'done' AND o.skip_reason IS NULL AS "is_sent!",
       (SELECT true FROM outbox_applied AS a WHERE a.message_id = o.id) IS NOT NULL AS "is_applied!"
FROM outbox AS o
WHERE o.id < $1::bigint
ORDER BY o.id DESC
LIMIT $2::bigint
