-- Called by restore::topic_filters. The names of the queues that this inbox has read.
-- Locks nothing.
-- Zero rows: it has read none, or none whose name it was told.
SELECT DISTINCT r.queue FROM outbox_reading AS r WHERE r.queue <> ''
