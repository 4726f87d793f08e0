-- Called by Survey::step and operator::writers. The open transactions that write to the outbox, prepared ones included.
-- Locks nothing.
-- Never zero rows: always one.
--
-- An INSERT takes this lock before it reads the horizon, and keeps it until its rows are visible.
SELECT pg_postmaster_start_time() AS "server!",
       ARRAY(SELECT l.virtualtransaction
             FROM pg_catalog.pg_locks AS l
             WHERE l.relation = 'outbox'::regclass
               AND l.database = (SELECT d.oid FROM pg_catalog.pg_database AS d WHERE d.datname = current_database())
               AND l.mode = 'RowExclusiveLock') AS "transactions!"
