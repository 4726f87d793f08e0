-- Called by inspect::verify. Of the pairs of messages ($1 before $2) that seemed out of order, those that are, both seen at one moment. $3: the sequence number of the later one is lower.
-- Locks nothing.
-- A pair that is missing from the answer is in order: what had waited when it was read is sent by now, on its way or deleted.
--
-- Three things seem the same on record and break no promise:
-- * one of the two went to a topic, or both to different queues: each counts by itself. What an early release sent went to a queue;
-- * a message that was first tried after the later one: its transaction committed late. Never two rows of one transaction;
-- * one that was claimed together with the later one, and once more: the first send may have been accepted, in order, and
--   its result lost. The number on record is that of the duplicate. If it had died before, it was claimed three times at least, and the
--   later one only after a person had answered. An extension claims the later one afterwards: then the lease of the
--   earlier one must have expired since.
SELECT earlier.id AS "id!",
       later.id AS "later_id!",
       earlier.aggregate_id AS "aggregate_id!",
       earlier.status = 'done' AS "is_sent!",
       later.first_tried_at IS NOT NULL
           AND earlier.created_at <> later.created_at
           AND coalesce(earlier.first_tried_at > later.first_tried_at, earlier.status <> 'done') AS "is_late!",
       -- The later one went to an inbox that waits for its predecessor.
       EXISTS (SELECT FROM outbox_queue_reader AS r
               WHERE r.queue = later.queue AND r.waits_since <= later.done_at
                 AND later.first_tried_at <= r.waits_until) AS "is_awaited!",
       earlier.lease_version > 1
           AND (coalesce(earlier.first_tried_at = later.first_tried_at, false)
                OR coalesce(later.first_tried_at BETWEEN earlier.first_tried_at AND earlier.lease_expired_at, false)
                OR earlier.lease_version > 2 AND EXISTS (
                    SELECT FROM outbox_audit AS a
                    WHERE a.kind = 'message'
                      AND a.name = earlier.id::text COLLATE "C"
                      AND a.action IN ('retry', 'replace')
                      AND a.answered_at <= later.first_tried_at)) AS "is_repeated!"
FROM unnest($1::bigint[], $2::bigint[], $3::boolean[]) AS pair (id, later_id, is_lower)
CROSS JOIN LATERAL (
    SELECT o.id, o.aggregate_id, o.status, o.skip_reason, o.created_at, o.first_tried_at, o.lease_version, o.queue,
           o.broker_sequence, o.lease_expired_at
    FROM outbox AS o
    WHERE o.id = pair.id
    LIMIT 1
) AS earlier
CROSS JOIN LATERAL (
    SELECT o.id, o.aggregate_id, o.status, o.skip_reason, o.created_at, o.first_tried_at, o.queue, o.broker_sequence,
           o.done_at
    FROM outbox AS o
    WHERE o.id = pair.later_id
    LIMIT 1
) AS later
WHERE earlier.aggregate_id = later.aggregate_id
  AND later.status = 'done'
  AND later.skip_reason IS NULL
  AND (earlier.status IN ('pending', 'dead')
       OR earlier.status = 'done' AND earlier.skip_reason IS NULL AND CASE
           WHEN coalesce(earlier.queue = later.queue, later.queue NOT LIKE 'sns:%', true)
                AND earlier.broker_sequence || later.broker_sequence ~ '^[0-9]+$' THEN pair.is_lower
           -- without comparable sequence numbers, only a late commit can be seen
           ELSE earlier.first_tried_at > later.first_tried_at AND earlier.created_at <> later.created_at END)
ORDER BY earlier.id, later.id
