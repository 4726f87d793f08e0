-- Called by dispatcher::listen. Shows the trigger outbox_wake that a dispatcher listens to outbox $1.
-- Locks an advisory key ("obox" in ASCII) in shared mode until the connection ends; never waits.
-- Never zero rows: always one.
SELECT pg_try_advisory_lock_shared(1868722040, $1::integer) AS is_locked
