-- Called by schema::install. Whether the consumer's row of settings exists.
-- Locks nothing.
-- Never zero rows: always one.
SELECT EXISTS (SELECT FROM outbox_consumer_settings) AS "has_settings!"
