-- Called by registry::readers. What schedules have seen of the queues' readers within the last $1 seconds.
-- Locks nothing.
-- Zero rows: no schedule has looked at the consumer of a queue.
SELECT r.queue, r.inbox, r.address, r.obstacle AS "obstacle: RunObstacle",
       ($1::double precision - extract(epoch FROM now() - r.checked_at))::double precision AS "valid_seconds!"
FROM outbox_queue_reader AS r
WHERE r.checked_at BETWEEN now() - make_interval(secs => $1) AND now()
ORDER BY r.queue, r.obstacle NULLS FIRST, r.inbox
