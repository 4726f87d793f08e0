-- Called by schema::require_apply. Whether the inbox requires outbox_apply; needs no privilege.
-- Locks nothing.
-- Zero rows: this is not an inbox.
SELECT EXISTS (SELECT FROM pg_trigger AS t
               WHERE t.tgrelid = mark.tgrelid AND t.tgname = 'outbox_require_apply') AS "is_required!"
FROM pg_trigger AS mark
WHERE mark.tgrelid = to_regclass('outbox') AND mark.tgname = 'outbox_inbox'
