-- Lets `outbox status` show each handler's concurrency limit and bottleneck.
-- Neither scans nor rewrites a table.

ALTER TABLE outbox_destination ADD COLUMN handlers jsonb;
COMMENT ON COLUMN outbox_destination.handlers IS
    'For a dispatcher: the concurrency limit of each of its handlers, and what their messages wait for';
