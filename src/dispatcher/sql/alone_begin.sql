-- Called by publish::isolation. Renews the lease $2 of the message $1 for $3 seconds, and may mark it.
-- Locks that row FOR UPDATE, and waits.
-- Zero rows: the lease is lost.
--
-- The mark names the lease, and so ends with it. It is set only if the call is alone ($5), and a message of the
-- handler's types $4 ('' is all) has been applied since the last try. A duplicate writes no record, and
-- the event types $6 do not count, because the service ignores them.
--
-- That try began at least one lease before its expiry was noticed: the renewal makes this true of the
-- call itself, so no success counts twice. It also began after the failure before it, which holds even
-- if its dispatcher had a shorter lease.
WITH own AS MATERIALIZED (
    SELECT o.status, o.lease_version,
           greatest(o.lease_expired_at - make_interval(secs => $3::double precision),
                    (SELECT f.failed_at FROM outbox_failure AS f
                     WHERE f.message_id = $1::bigint
                     ORDER BY f.number DESC
                     OFFSET 1 LIMIT 1)) AS last_tried_at
    FROM outbox AS o
    WHERE o.id = $1::bigint
    LIMIT 1
    FOR UPDATE OF o
), success AS MATERIALIZED (
    SELECT
    FROM (SELECT a.message_id
          FROM outbox_applied AS a
          WHERE a.applied_at > (SELECT own.last_tried_at FROM own)
          ORDER BY a.applied_at DESC
          LIMIT 10000) AS recent
    CROSS JOIN LATERAL (SELECT o.aggregate_type, o.event_type
                        FROM outbox AS o WHERE o.id = recent.message_id LIMIT 1) AS applied
    WHERE ARRAY[applied.aggregate_type, ''] && $4::text[]
      AND applied.event_type <> ALL ($6::text[])
    LIMIT 1
)
UPDATE outbox AS o
SET lease_until = now() + make_interval(secs => $3::double precision),
    alone_in_lease = CASE WHEN $5::boolean AND EXISTS (SELECT FROM success) THEN o.lease_version END
WHERE o.id = $1::bigint
  AND EXISTS (SELECT FROM own WHERE own.status = 'processing' AND own.lease_version = $2::bigint)
