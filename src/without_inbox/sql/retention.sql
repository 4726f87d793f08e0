-- Called by without_inbox::consumer_retention. For how many seconds single ids are kept.
-- Locks nothing.
-- Zero rows: the setting was deleted, and nothing is purged.
SELECT extract(epoch FROM retention)::bigint AS "seconds!" FROM outbox_consumer_settings
