-- Called by adopt. The columns of table $1.
-- Locks nothing.
-- Zero rows: the table has been dropped, or has no column.
SELECT a.attname::text AS "name!",
       format_type(coalesce(nullif(t.typbasetype, 0), t.oid), NULL) AS "kind!",
       a.attidentity <> '' OR coalesce(pg_get_expr(d.adbin, d.adrelid) LIKE 'nextval(%', false) AS "is_counted!",
       EXISTS (SELECT FROM pg_index AS i WHERE i.indrelid = a.attrelid AND i.indisprimary AND i.indkey[0] = a.attnum) AS "is_key!",
       EXISTS (SELECT FROM pg_index AS i
               WHERE i.indrelid = a.attrelid AND i.indisprimary AND a.attnum = ANY (i.indkey)) AS "is_in_key!",
       EXISTS (SELECT FROM pg_partitioned_table AS p
               WHERE p.partrelid = a.attrelid AND a.attnum = ANY (p.partattrs)) AS "is_partition_key!",
       NOT (a.attnotnull OR t.typnotnull) AS "is_nullable!",
       coalesce(pg_get_expr(d.adbin, d.adrelid) NOT LIKE 'NULL::%', false) AS "has_default!",
       substring(pg_get_expr(d.adbin, d.adrelid) FROM $$^'[^']*'$$) AS constant_default,
       nullif(a.atttypmod, -1) - 4 AS length
FROM pg_attribute AS a
JOIN pg_type AS t ON t.oid = a.atttypid
LEFT JOIN pg_attrdef AS d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
WHERE a.attrelid = $1::bigint::oid
  AND a.attnum > 0
  AND NOT a.attisdropped
ORDER BY a.attnum
