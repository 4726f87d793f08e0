-- Called by migrate::adopt. The columns of table $1.
-- Locks nothing.
-- Zero rows: the table has been dropped, or has no column.
SELECT a.attname::text AS "name!",
       format_type(coalesce(nullif(t.typbasetype, 0), t.oid), NULL) AS "kind!",
       a.attidentity <> '' OR coalesce(pg_get_expr(d.adbin, d.adrelid) LIKE 'nextval(%', false) AS "is_counted!",
       EXISTS (SELECT FROM pg_index AS i WHERE i.indrelid = a.attrelid AND i.indisprimary AND i.indkey[0] = a.attnum) AS "is_key!"
FROM pg_attribute AS a
JOIN pg_type AS t ON t.oid = a.atttypid
LEFT JOIN pg_attrdef AS d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
WHERE a.attrelid = $1::bigint::oid
  AND a.attnum > 0
  AND NOT a.attisdropped
ORDER BY a.attnum
