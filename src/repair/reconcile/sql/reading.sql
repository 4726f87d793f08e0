-- Called by reconcile::waits. Since when the inbox has read each queue.
-- Locks nothing.
-- Zero rows: it has read none.
SELECT r.queue, r.since FROM outbox_reading AS r WHERE r.stream = ''
