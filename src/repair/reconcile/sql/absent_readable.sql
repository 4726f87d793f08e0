-- Called by reconcile::absent. Whether this inbox can wait for messages, and this login may see that.
-- Locks nothing. A consumer is reconciled whatever its schema version.
-- Never zero rows: always one.
SELECT bool_and(coalesce(has_table_privilege(to_regclass(t.name), 'SELECT'), false)) AS "is_readable!"
FROM unnest(ARRAY['outbox_absent', 'outbox_wait', 'outbox_reading']) AS t (name)
