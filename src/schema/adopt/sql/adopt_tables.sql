-- Called by adopt. The tables that a name can mean, alone or behind that of a schema, whatever its capitals.
-- Locks nothing.
-- Zero rows: there is none of this name.
SELECT c.oid::bigint AS "oid!",
       n.nspname::text AS "schema!",
       c.relname::text AS "name!",
       c.relkind::text AS "kind!",
       $1::text IN (c.relname::text, n.nspname || '.' || c.relname) AS "is_exact!",
       pg_table_is_visible(c.oid) AS "is_visible!",
       c.oid IS NOT DISTINCT FROM to_regclass('outbox') AS "is_ours!",
       (SELECT format('%I.%I', pn.nspname, p.relname)
        FROM pg_inherits AS i
        JOIN pg_class AS p ON p.oid = i.inhparent
        JOIN pg_namespace AS pn ON pn.oid = p.relnamespace
        WHERE i.inhrelid = c.oid AND c.relispartition
        LIMIT 1) AS parent,
       c.relkind <> 'p' AND EXISTS (SELECT FROM pg_inherits AS i WHERE i.inhparent = c.oid) AS "has_children!",
       EXISTS (SELECT FROM pg_inherits AS i WHERE i.inhrelid = c.oid) AS "is_child!",
       row_security_active(c.oid) AS "hides_rows!",
       EXISTS (SELECT FROM pg_trigger AS t WHERE t.tgrelid = c.oid AND t.tgname = 'outbox_adopt') AS "has_trigger!"
FROM pg_class AS c
JOIN pg_namespace AS n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f')
  AND lower($1::text) IN (lower(c.relname), lower(n.nspname || '.' || c.relname))
  AND n.nspname !~ '^pg_(toast|temp)'
ORDER BY n.nspname, c.relname
