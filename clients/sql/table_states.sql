-- Called by inbox::rollback and the test helpers of the packages. Returns the text of a query.
-- Locks each table briefly in ACCESS SHARE mode.
-- Never zero rows: always one.
--
-- That query has the columns name and state, and the state changes with every write to a table.
-- Of an outbox, only new messages count. Tables above 64 MiB are left out, since each is scanned.
SELECT coalesce(string_agg(
           'SELECT CAST(' || quote_literal(t.name) || ' AS text) AS name, '
           || CASE WHEN t.is_own THEN 'concat(max(id))'
                   ELSE 'concat_ws(chr(32), count(*), sum(CAST(CAST(xmin AS text) AS bigint)))' END
           || ' AS state FROM ONLY ' || t.name, ' UNION ALL ' ORDER BY t.name),
       'SELECT CAST(NULL AS text) AS name, CAST(NULL AS text) AS state WHERE false') AS query
FROM (SELECT c.oid, c.relname, quote_ident(n.nspname) || '.' || quote_ident(c.relname) AS name,
             (c.relname = 'outbox' OR starts_with(c.relname, 'outbox_'))
             AND EXISTS (SELECT FROM pg_class AS m
                         WHERE m.relname = 'outbox_migrations' AND m.relnamespace = n.oid) AS is_own
      FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = c.relnamespace
      WHERE c.relkind = 'r' AND c.relpersistence <> 't'
        AND n.nspname NOT IN ('pg_catalog', 'information_schema')
        AND has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')) AS t
WHERE CASE WHEN NOT t.is_own THEN pg_relation_size(t.oid) <= 67108864
           ELSE t.relname = 'outbox' AND NOT EXISTS (
               SELECT FROM pg_trigger AS g WHERE g.tgrelid = t.oid AND g.tgname = 'outbox_inbox') END
