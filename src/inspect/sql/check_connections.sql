-- Called by inspect::checks. How many more connections this role may open: what server, database or role have left, the least of it. Also how many connections this program has with this role and database.
-- Locks nothing.
-- Never zero rows: always one.
SELECT LEAST(
           current_setting('max_connections')::bigint - current_setting('superuser_reserved_connections')::bigint
               - coalesce(current_setting('reserved_connections', true)::bigint, 0)
               - (SELECT coalesce(sum(s.numbackends), 0) FROM pg_stat_database AS s)::bigint,
           (SELECT d.datconnlimit - s.numbackends
            FROM pg_database AS d
            JOIN pg_stat_database AS s ON s.datid = d.oid
            WHERE d.datname = current_database() AND d.datconnlimit >= 0),
           (SELECT r.rolconnlimit - (SELECT count(*) FROM pg_stat_activity AS a WHERE a.usesysid = r.oid)
            FROM pg_roles AS r
            WHERE r.rolname = session_user AND r.rolconnlimit >= 0)
       ) AS "left!",
       (SELECT count(*) FROM pg_stat_activity AS a
        WHERE a.application_name = 'outbox' AND a.usename = session_user AND a.datname = current_database()) AS "ours!",
       -- A pooler consumes the startup packet, and passes the name on with SET.
       (SELECT s.source <> 'client' FROM pg_settings AS s WHERE s.name = 'application_name') AS "has_pooler!",
       current_database()::text AS "database!"
