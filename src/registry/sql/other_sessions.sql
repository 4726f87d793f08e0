-- Called by registry::other_sessions. This program's sessions in the database, but for those of the last $1 seconds.
-- Locks nothing. It needs no outbox, so it also finds dispatchers of older schemas.
-- Never zero rows: always one.
SELECT count(*) AS "sessions!"
FROM pg_stat_activity AS a
WHERE a.datname = current_database()
  AND a.application_name = 'outbox'
  AND a.pid <> pg_backend_pid()
  -- The start of another role's session is hidden.
  AND (a.backend_start > now() - make_interval(secs => $1)) IS NOT TRUE
