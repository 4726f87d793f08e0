-- Called by without_inbox::has_consumer_schema. Whether the search path leads to the consumer's tables.
-- Locks nothing.
-- Never zero rows: always one.
SELECT to_regclass('outbox_consumer_late') IS NOT NULL AS "is_installed!"
