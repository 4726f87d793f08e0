-- Called by Store::log_in_by. Whether the schema $1 contains an outbox, an inbox or a consumer's record.
-- Locks nothing.
-- Never zero rows: always one.
SELECT EXISTS (
    SELECT FROM pg_namespace AS n
    JOIN pg_class AS c ON c.relnamespace = n.oid AND c.relname IN ('outbox_migrations', 'outbox_consumed')
    WHERE n.nspname = $1::text
) AS "is_installed!"
