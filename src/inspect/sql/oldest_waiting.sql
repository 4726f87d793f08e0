-- Called by inspect::oldest_waiting. The $1 oldest of the messages that are due, retried or leased.
-- Locks nothing.
-- Zero rows: every unfinished message is parked, dead or scheduled.
--
-- Like the sample, it reads both ends of the ready index, for a backlog and the longest backoffs, and
-- the oldest retried messages, which scheduled ones could hide.
SELECT m.id AS "id!", m.due_at AS "due_at!"
FROM ((SELECT o.id, outbox_due_at(o.created_at, o.scheduled_at, o.available_at, o.first_tried_at) AS due_at
       FROM outbox AS o
       WHERE o.status = 'pending' AND NOT o.parked
       ORDER BY o.available_at, o.id
       LIMIT 1000)
      UNION
      (SELECT o.id, outbox_due_at(o.created_at, o.scheduled_at, o.available_at, o.first_tried_at)
       FROM outbox AS o
       WHERE o.status = 'pending' AND NOT o.parked AND o.available_at > now()
       ORDER BY o.available_at DESC, o.id DESC
       LIMIT 800)
      UNION
      SELECT o.id, outbox_due_at(o.created_at, o.scheduled_at, o.available_at, o.first_tried_at)
      FROM (SELECT f.message_id FROM outbox_failure AS f WHERE f.is_open ORDER BY f.message_id LIMIT 100) AS retried
      CROSS JOIN LATERAL (
          SELECT o.id, o.status, o.parked, o.created_at, o.scheduled_at, o.available_at, o.first_tried_at
          FROM outbox AS o
          WHERE o.id = retried.message_id
          LIMIT 1) AS o
      WHERE o.status = 'pending' AND NOT o.parked
      UNION
      (SELECT o.id, outbox_due_at(o.created_at, o.scheduled_at, o.available_at, o.first_tried_at)
       FROM outbox AS o
       WHERE o.status = 'processing'
       ORDER BY o.lease_until, o.id
       LIMIT 1000)) AS m
WHERE m.due_at <= now()
ORDER BY m.due_at, m.id
LIMIT $1::bigint
