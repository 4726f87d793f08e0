-- Called by Store::resend_candidates. The messages $1, for a resend to the queue $2 or as copies.
-- Locks nothing.
-- Never zero rows: one for each id, in order, even if its message was purged.
SELECT own.aggregate_id AS "aggregate_id?", own.queue AS "queue?",
       (own.status <> 'done') IS TRUE AS "is_unfinished!",
       own.skip_reason IS NOT NULL AS "is_skipped!",
       (own.headers ? 'outbox-original-id') IS TRUE AS "is_copy!",
       outbox_resend_obstacle(m.id, $2::text IS NULL) AS obstacle,
       earlier.is_resent IS TRUE AS "is_repeated!",
       -- A topic may have delivered it to this queue, and older versions recorded no destination.
       greatest(earlier.sent_at, CASE WHEN (own.queue = $2 OR own.queue LIKE 'sns:%') IS NOT FALSE
                                      THEN own.done_at END) AS last_sent_at,
       ARRAY(SELECT p.source FROM outbox_source_period AS p
             WHERE own.done_at BETWEEN p.started_at AND p.ends_at) AS "sources!",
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
ORDER BY m.place
