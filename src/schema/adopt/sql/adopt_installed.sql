-- Called by adopt. Each adoption of this outbox, with the state of its table and triggers.
-- Locks nothing: it reads only catalogs, which every role may.
-- Zero rows: no table is adopted.
WITH adoption AS MATERIALIZED (
    SELECT p.oid, p.prosrc, p.pronamespace, p.proname,
           coalesce(substring(p.prosrc FROM '^\s*-- adoption: ([^\n]*)')::json ->> 'table',
                    substr(p.proname, 14)) AS name
    FROM pg_class AS o
    JOIN pg_proc AS p ON p.pronamespace = o.relnamespace
    WHERE o.oid = to_regclass('outbox') AND p.proname LIKE 'outbox\_adopt %'
      -- `outbox adopt` runs the recorded SQL, so a stranger's function must not count.
      AND has_table_privilege(p.proowner, o.oid, 'INSERT')
)
SELECT a.pronamespace::regnamespace::text AS "schema!",
       quote_ident(a.proname) AS "function!",
       a.prosrc AS "source!",
       coalesce(c.name, a.name) AS "table!",
       c.oid::bigint AS "oid?",
       (SELECT t.tgargs FROM pg_trigger AS t
        WHERE t.tgfoid = a.oid AND t.tgname = 'outbox_adopt' LIMIT 1) AS arguments,
       ARRAY(SELECT k.attname::text FROM pg_attribute AS k
             WHERE k.attrelid = c.oid AND k.attnum > 0 AND NOT k.attisdropped
             ORDER BY k.attnum) AS "columns!",
       weakest.name AS "weakest?",
       coalesce(weakest.triggers, 0) AS "triggers!"
FROM adoption AS a
-- The table of that name or, if it was renamed, the one with the trigger.
LEFT JOIN LATERAL (
    SELECT r.oid, n.nspname || '.' || r.relname AS name
    FROM pg_class AS r
    JOIN pg_namespace AS n ON n.oid = r.relnamespace
    WHERE r.relkind IN ('r', 'p')
      AND (n.nspname || '.' || r.relname = a.name
           OR r.oid = ANY (ARRAY(SELECT t.tgrelid FROM pg_trigger AS t WHERE t.tgfoid = a.oid)))
    ORDER BY n.nspname || '.' || r.relname <> a.name, r.relispartition, r.relkind, r.oid
    LIMIT 1
) AS c ON true
-- Of the table and its descendants, the one with the fewest enabled triggers.
LEFT JOIN LATERAL (
    WITH RECURSIVE tree (oid) AS (
        SELECT c.oid
        UNION
        SELECT i.inhrelid FROM tree JOIN pg_inherits AS i ON i.inhparent = tree.oid
        -- A child can have an adoption of its own.
        WHERE NOT EXISTS (
            SELECT FROM pg_trigger AS t
            WHERE t.tgrelid = i.inhrelid AND t.tgname = 'outbox_adopt' AND t.tgfoid <> a.oid)
    )
    SELECT n.nspname || '.' || r.relname AS name,
           (SELECT count(*) FROM pg_trigger AS t
            WHERE t.tgrelid = r.oid AND t.tgfoid = a.oid AND t.tgenabled IN ('O', 'A')) AS triggers
    FROM tree
    JOIN pg_class AS r ON r.oid = tree.oid AND r.relkind <> 'f'
    JOIN pg_namespace AS n ON n.oid = r.relnamespace
    ORDER BY triggers, r.oid <> c.oid, r.oid
    LIMIT 1
) AS weakest ON true
ORDER BY a.name
