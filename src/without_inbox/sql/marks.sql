-- Called by without_inbox::marks. Where the marks of consumers are: in the schema that this connection creates tables in, and in others.
-- Locks nothing.
-- Never zero rows: always one.
WITH marks AS MATERIALIZED (
    SELECT n.nspname::text AS schema
    FROM pg_class AS c
    JOIN pg_namespace AS n ON n.oid = c.relnamespace
    WHERE c.relname = 'outbox_consumed'
      AND c.relkind IN ('r', 'p')
      AND n.nspname NOT LIKE 'pg\_temp%'
      AND has_schema_privilege(n.oid, 'USAGE')
)
SELECT current_database()::text AS "database!",
       EXISTS (SELECT FROM marks AS m WHERE m.schema = current_schema()) AS "are_here!",
       ARRAY(SELECT m.schema FROM marks AS m WHERE m.schema IS DISTINCT FROM current_schema() ORDER BY m.schema) AS "others!"
