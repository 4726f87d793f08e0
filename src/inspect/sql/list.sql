-- Called by inspect::list. Up to $5 messages in the state $1, after the position ($2, $3, $4) in its index.
-- Locks nothing.
-- Zero rows: the end was reached.
--
-- Only one branch runs. `at` is the time that a filter refers to; $6 is its lower limit.
(SELECT o.id AS "id!", o.done_at AS "at!", o.aggregate_id AS "aggregate_id!", o.aggregate_type AS "aggregate_type!",
        o.event_type AS "event_type!", o.skip_reason IS NOT NULL AS "is_skipped!"
 FROM outbox AS o
 WHERE $1::text = 'done' AND o.status = 'done'
   AND (o.done_at, o.id) < ($2::timestamptz, $4::bigint) AND o.done_at >= $6::timestamptz
 ORDER BY o.done_at DESC, o.id DESC
 LIMIT $5::bigint)
UNION ALL
(SELECT o.id, o.available_at, o.aggregate_id, o.aggregate_type, o.event_type, false
 FROM outbox AS o
 WHERE $1::text = 'pending' AND o.status = 'pending' AND NOT o.parked
   AND (o.available_at, o.id) < ($2::timestamptz, $4::bigint) AND o.available_at >= $6::timestamptz
 ORDER BY o.available_at DESC, o.id DESC
 LIMIT $5::bigint)
UNION ALL
(SELECT o.id, o.lease_until, o.aggregate_id, o.aggregate_type, o.event_type, false
 FROM outbox AS o
 WHERE $1::text = 'processing' AND o.status = 'processing'
   AND (o.lease_until, o.id) < ($2::timestamptz, $4::bigint) AND o.lease_until >= $6::timestamptz
 ORDER BY o.lease_until DESC, o.id DESC
 LIMIT $5::bigint)
UNION ALL
(SELECT o.id, coalesce(o.died_at, o.created_at), o.aggregate_id, o.aggregate_type, o.event_type, false
 FROM outbox AS o
 WHERE $1::text = 'dead' AND o.status = 'dead' AND o.id < $4::bigint
 ORDER BY o.id DESC
 LIMIT $5::bigint)
UNION ALL
(SELECT o.id, o.created_at, o.aggregate_id, o.aggregate_type, o.event_type, false
 FROM outbox AS o
 WHERE $1::text = 'parked' AND o.status = 'pending' AND o.parked
   AND (o.aggregate_id, o.id) > ($3::text, $4::bigint)
 ORDER BY o.aggregate_id, o.id
 LIMIT $5::bigint)
