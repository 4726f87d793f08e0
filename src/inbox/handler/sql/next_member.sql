-- Called by Group::continue_with after each function. It is check.sql, and also makes $2 the cause of what follows.
-- Locks nothing.
-- Never zero rows.
--
-- Like check.sql, it needs no privilege.
{check}, pg_catalog.set_config('outbox.cause', $2::text, true)
