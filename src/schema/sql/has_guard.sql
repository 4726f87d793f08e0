-- Called by schema::install. Whether the order guard is enabled, and as `migrate` installs it.
-- Locks nothing.
-- Never zero rows: always one.
SELECT EXISTS (
    SELECT FROM pg_trigger AS t
    WHERE t.tgrelid = to_regclass('outbox') AND t.tgname = 'outbox_guard' AND t.tgenabled = 'O'
      AND t.tgfoid = to_regproc('outbox_guard_insert')
      AND pg_get_triggerdef(t.oid) LIKE '% BEFORE INSERT ON % FOR EACH ROW WHEN (new.ordered) EXECUTE %') AS "has_guard!"
