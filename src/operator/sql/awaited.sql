-- Called by operator::stop_waiting. The messages that the aggregates $1 await, or that any does if $1 is NULL.
-- Locks nothing.
-- Zero rows: none of them awaits a message.
SELECT a.aggregate_id AS "aggregate_id!", a.source AS "source!", a.outbox_id AS "outbox_id!", a.event_type,
       a.is_from_topic AS "is_from_topic!", a.is_from_run AS "is_from_run!", a.unread_queue
FROM outbox_absent AS a
WHERE a.state = 'awaited'
  AND ($1::text[] IS NULL OR a.aggregate_id = ANY ($1))
ORDER BY a.aggregate_id, a.source, a.outbox_id
