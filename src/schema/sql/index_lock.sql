-- Called by index::build. Whether this session may build the index.
-- Locks an advisory lock until the session ends, if it is free. Waiting would hold a snapshot, which the build waits for in turn.
-- Never zero rows: always one.
SELECT pg_try_advisory_lock(hashtext('outbox index'), 'outbox'::regclass::oid::integer) AS "is_mine!"
