-- Called by Store::log_in_by. The schemas that contain an outbox or a consumer's functions.
-- Locks nothing.
-- Zero rows: nothing is installed in this database.
SELECT n.nspname::text AS "schema!",
       NOT EXISTS (SELECT FROM pg_trigger AS t JOIN pg_class AS m ON m.oid = t.tgrelid
                   WHERE t.tgname = 'outbox_inbox' AND m.relnamespace = n.oid) AS "is_outbox!",
       pg_table_is_visible(c.oid) AS "is_in_search_path!"
FROM pg_class AS c
JOIN pg_namespace AS n ON n.oid = c.relnamespace
WHERE c.relname = 'outbox_migrations' AND c.relkind = 'r'
UNION ALL
SELECT n.nspname::text, false, pg_function_is_visible(p.oid)
FROM pg_proc AS p
JOIN pg_namespace AS n ON n.oid = p.pronamespace
WHERE p.proname = 'outbox_consume'
