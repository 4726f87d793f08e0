-- Called by transport::inbox::storing. When the server was started.
-- Locks nothing.
-- Never zero rows: always one.
SELECT pg_postmaster_start_time() AS "server!"
