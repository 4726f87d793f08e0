-- Gives the plain claim the table that it was designed for: an index of all pending messages, and
-- none of the triggers and indexes that only our engine needs.
DROP INDEX outbox_ready, outbox_parked, outbox_dead, outbox_done, outbox_done_by_aggregate;
CREATE INDEX outbox_ready ON outbox (available_at, id) WHERE status = 'pending';
ALTER TABLE outbox DISABLE TRIGGER USER;

-- Our finalize commits asynchronously. This also spares the plain claim its flush, which ours pays.
SET synchronous_commit = off;
SET jit = off;

-- For one hot aggregate, the planner prefers a hash join, whose time is quadratic in the backlog.
SET enable_hashjoin = off;
