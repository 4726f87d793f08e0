-- Called by restore::schemas. Every outbox, inbox and deduplication record of this database.
-- Locks nothing.
-- Zero rows: nothing is installed in it.
SELECT n.nspname::text AS "name!",
       CASE WHEN c.relname = 'outbox_consumed' THEN 'marks'
            WHEN EXISTS (SELECT FROM pg_trigger AS t JOIN pg_class AS m ON m.oid = t.tgrelid
                         WHERE t.tgname = 'outbox_inbox' AND m.relnamespace = n.oid) THEN 'inbox'
            ELSE 'outbox' END AS "kind!: Kind",
       has_schema_privilege(n.oid, 'USAGE') AS "is_usable!"
FROM pg_class AS c
JOIN pg_namespace AS n ON n.oid = c.relnamespace
WHERE c.relname IN ('outbox_migrations', 'outbox_consumed') AND c.relkind = 'r'
ORDER BY 1, 2
