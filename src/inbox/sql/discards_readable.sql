-- Called by inbox::discards::since_taken. Whether this schema counts discards, and this login may read them.
-- Locks nothing.
-- Never zero rows: always one.
SELECT coalesce(has_table_privilege(to_regclass('outbox_discard'), 'SELECT'), false) AS "is_readable!"
