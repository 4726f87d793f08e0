-- Called by inspect::oldest_waiting. The $1 oldest of the messages that are due, retried or leased.
-- Locks nothing.
-- Zero rows: every unfinished message is parked, dead or scheduled.
--
-- Like the sample, it reads both ends of the ready index: a backlog and the longest backoffs.
SELECT m.id AS "id!"
FROM ((SELECT o.id, o.created_at, o.available_at, o.last_error IS NOT NULL AS has_failed
       FROM outbox AS o
       WHERE o.status = 'pending' AND NOT o.parked
       ORDER BY o.available_at, o.id
       LIMIT 1000)
      UNION
      (SELECT o.id, o.created_at, o.available_at, o.last_error IS NOT NULL
       FROM outbox AS o
       WHERE o.status = 'pending' AND NOT o.parked AND o.available_at > now()
       ORDER BY o.available_at DESC, o.id DESC
       LIMIT 1000)
      UNION
      (SELECT o.id, o.created_at, o.available_at, o.last_error IS NOT NULL
       FROM outbox AS o
       WHERE o.status = 'processing'
       ORDER BY o.lease_until, o.id
       LIMIT 1000)) AS m
WHERE m.has_failed OR m.available_at <= now()
ORDER BY m.created_at, m.id
LIMIT $1::bigint
