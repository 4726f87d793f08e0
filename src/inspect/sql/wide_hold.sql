-- Called by inspect::blocked. Whether an aggregate type or a queue is held.
-- Locks nothing.
-- Never zero rows: always one.
SELECT EXISTS (SELECT FROM outbox_hold AS h WHERE h.kind > 'aggregate') AS "exists!"
