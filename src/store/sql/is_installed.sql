-- Called by Store::log_in_by. Whether the schema $1 contains an outbox, an inbox or a consumer's functions.
-- Locks nothing.
-- Never zero rows: always one.
SELECT EXISTS (
    SELECT FROM pg_namespace AS n
    WHERE n.nspname = $1::text
      AND (EXISTS (SELECT FROM pg_class AS c WHERE (c.relnamespace, c.relname) = (n.oid, 'outbox_migrations'))
           OR EXISTS (SELECT FROM pg_proc AS p WHERE (p.pronamespace, p.proname) = (n.oid, 'outbox_consume')))
) AS "is_installed!"
