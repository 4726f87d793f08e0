-- Called by inspect::surroundings. Which outbox this connection leads to, and what else there is that could be meant.
-- Locks nothing.
-- Never zero rows: always one.
--
-- A schema that nobody may use is no place where an outbox can be meant.
WITH outboxes AS MATERIALIZED (
    SELECT n.nspname::text AS schema, c.oid = to_regclass('outbox_migrations') AS is_ours,
           EXISTS (SELECT FROM pg_trigger AS t JOIN pg_class AS m ON m.oid = t.tgrelid
                   WHERE t.tgname = 'outbox_inbox' AND m.relnamespace = n.oid) AS is_inbox
    FROM pg_class AS c
    JOIN pg_namespace AS n ON n.oid = c.relnamespace
    WHERE c.relname = 'outbox_migrations'
      AND c.relkind = 'r'
      AND has_schema_privilege(n.oid, 'USAGE')
)
SELECT current_database()::text AS "database!",
       coalesce((SELECT o.schema FROM outboxes AS o WHERE o.is_ours), current_schema()::text) AS schema,
       EXISTS (SELECT FROM outboxes AS o WHERE o.is_ours) AS "has_outbox!",
       ARRAY(SELECT o.schema FROM outboxes AS o WHERE o.is_ours IS NOT TRUE AND NOT o.is_inbox ORDER BY o.schema) AS "others!",
       ARRAY(SELECT o.schema FROM outboxes AS o WHERE o.is_ours IS NOT TRUE AND o.is_inbox ORDER BY o.schema) AS "inboxes!",
       NOT EXISTS (SELECT FROM outboxes AS o WHERE o.is_ours)
           AND EXISTS (SELECT FROM pg_class AS c
                       WHERE c.relname = 'outbox'
                         AND c.relnamespace = (SELECT n.oid FROM pg_namespace AS n WHERE n.nspname = current_schema()))
           AS "has_foreign_table!"
