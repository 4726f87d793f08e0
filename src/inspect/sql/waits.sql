-- Called by inspect::waits. The waits of the aggregates $1, oldest first, each with its first $2 missing messages.
-- Locks nothing.
-- Zero rows: none of them waits for a predecessor. A NULL source: it lacks nothing more, and is about to continue.
SELECT w.aggregate_id AS "aggregate_id!", w.message_id AS "message_id!", w.since AS "since!",
       greatest(extract(epoch FROM now() - w.since), 0)::double precision AS "age_seconds!",
       missing.source AS "source?", missing.outbox_id AS "outbox_id?", missing.event_type AS "event_type?",
       missing.is_from_topic AS "is_from_topic?", missing.is_from_run AS "is_from_run?",
       missing.unread_queue AS "unread_queue?",
       (SELECT count(*) > 1 FROM outbox_reading AS r WHERE r.stream = '' AND r.queue <> '') AS "reads_several_queues!"
FROM (SELECT DISTINCT unnest($1::text[])) AS wanted (aggregate_id)
CROSS JOIN LATERAL (
    SELECT w.aggregate_id, w.message_id, w.since
    FROM outbox_wait AS w
    WHERE w.aggregate_id = wanted.aggregate_id
    LIMIT 1) AS w
LEFT JOIN LATERAL (
    SELECT a.source, a.outbox_id, a.event_type, a.is_from_topic, a.is_from_run, a.unread_queue
    FROM outbox_absent AS a
    WHERE a.aggregate_id = w.aggregate_id AND a.state = 'awaited'
    ORDER BY a.source, a.outbox_id
    LIMIT $2::bigint) AS missing ON true
ORDER BY w.since, w.aggregate_id, missing.source, missing.outbox_id
