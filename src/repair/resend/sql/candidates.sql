-- Called by resend::resend_candidates. The messages $1, for a resend to the queue $2 or as copies.
-- Locks nothing.
-- Never zero rows: one for each id, in order, even if its message was purged.
SELECT own.aggregate_id AS "aggregate_id?", own.queue AS "queue?", own.event_type AS "event_type?",
       EXISTS (SELECT FROM outbox_remote_type AS t
               WHERE (t.aggregate_type, t.event_type) = (own.aggregate_type, own.event_type)) AS "calls_provider!",
       (own.status <> 'done') IS TRUE AS "is_unfinished!",
       own.skip_reason IS NOT NULL AS "is_skipped!",
       (own.headers ? 'outbox-original-id') IS TRUE AS "is_copy!",
       outbox_resend_obstacle(m.id, $2::text IS NULL) AS obstacle,
       earlier.is_resent IS TRUE AS "is_repeated!",
       -- A topic may have delivered it to this queue, and older versions recorded no destination.
       CASE WHEN (own.queue = $2 OR own.queue LIKE 'sns:%') IS FALSE THEN earlier.sent_at
            ELSE greatest(earlier.sent_at, own.done_at) END AS last_sent_at,
       ARRAY(SELECT p.source FROM outbox_source_period AS p
             WHERE own.done_at BETWEEN p.started_at AND p.ends_at) AS "sources!",
       departure.source AS "moved_to?", arrival.source AS "moved_from?",
       -- outbox-moved-to must not displace created-at, which is part of an inbox's digest.
       CASE WHEN departure.source IS NULL THEN false
            ELSE NOT own.headers ? 'outbox-moved-to'
                 AND own.size_bytes + octet_length(own.aggregate_type || own.event_type) < 1048000
                 AND (SELECT count(*) <= 5
                      FROM jsonb_object_keys(own.headers - '{outbox:body,created-at}'::text[]))
       END AS "has_room!",
       now() AS "now!"
FROM unnest($1::bigint[]) WITH ORDINALITY AS m (id, place)
LEFT JOIN LATERAL (SELECT * FROM outbox AS o WHERE o.id = m.id LIMIT 1) AS own ON true
CROSS JOIN LATERAL (
    -- A resend that was cancelled under its lease may have sent more than it recorded.
    SELECT bool_or(i.result = 'resent') AS is_resent,
           max(coalesce(i.finished_at, r.lease_until)) AS sent_at
    FROM outbox_resend_item AS i
    CROSS JOIN LATERAL (SELECT * FROM outbox_resend AS r WHERE r.id = i.resend_id LIMIT 1) AS r
    WHERE i.message_id = m.id AND r.finished_at IS NOT NULL
      AND r.queue IS NOT DISTINCT FROM $2) AS earlier
LEFT JOIN LATERAL (
    -- The move that took the aggregate away after this message. The audit log outlasts its hold.
    SELECT e.id, e.after ->> 'moved_to' AS source
    FROM outbox_audit AS e
    WHERE $2 IS NOT NULL AND e.kind = 'aggregate' AND e.name = own.aggregate_id
      AND e.action = 'hold' AND e.after ? 'moved_to' AND e.answered_at >= own.created_at
    -- Plain `e.id` could select a scan of the primary key.
    ORDER BY e.id + 0
    LIMIT 1) AS departure ON true
LEFT JOIN LATERAL (
    -- The move that brought it here. It can finish after the message was written.
    SELECT e.after ->> 'arrived_from' AS source
    FROM outbox_audit AS e
    WHERE $2 IS NOT NULL AND e.kind = 'aggregate' AND e.name = own.aggregate_id
      AND e.after ? 'arrived_from' AND coalesce(e.id < departure.id, true)
    ORDER BY e.id + 0 DESC
    LIMIT 1) AS arrival ON true
ORDER BY m.place
