-- Called by history::is_complete. The roles of `migrate --roles` can read only the versions.
-- Locks nothing.
-- Never zero rows: always one.
SELECT has_column_privilege('outbox_migrations', 'checksum', 'SELECT') AS "may_read!"
