-- Called by inspect::surroundings::neighbours. The other schemas of this database that contain an outbox or an inbox.
-- Locks nothing.
-- Zero rows: there is no other.
SELECT n.nspname::text AS "schema!", has_schema_privilege(n.oid, 'USAGE') AS "is_usable!"
FROM pg_class AS c
JOIN pg_namespace AS n ON n.oid = c.relnamespace
WHERE c.relname = 'outbox_migrations' AND c.relkind = 'r' AND c.oid IS DISTINCT FROM to_regclass('outbox_migrations')
ORDER BY n.nspname
