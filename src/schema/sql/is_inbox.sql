-- Called by schema::inbox::is_marked. Whether this installation is an inbox.
-- Locks nothing.
-- Never zero rows: always one, even without an installation.
SELECT EXISTS (SELECT FROM pg_trigger AS t
               WHERE t.tgrelid = to_regclass('outbox') AND t.tgname = 'outbox_inbox') AS "is_inbox!"
