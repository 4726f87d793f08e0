-- Called by schema::installed. The newest applied migration, and the oldest program it allows.
-- Locks nothing.
-- Never zero rows: always one. No version, or no such table: the database is not migrated.
--
-- The function is read, not called: schemas before 18 do not have it.
SELECT max(version) AS version,
       (SELECT substring(p.prosrc FROM '^SELECT ([0-9]{1,9})$')::bigint
        FROM pg_proc AS p
        JOIN pg_class AS c ON c.relnamespace = p.pronamespace
        WHERE c.oid = 'outbox_migrations'::regclass
          AND p.proname = 'outbox_oldest_program'
          AND p.pronargs = 0) AS oldest_program,
       row_security_active('outbox_migrations'::regclass) AS "has_row_security!"
FROM outbox_migrations
WHERE success
