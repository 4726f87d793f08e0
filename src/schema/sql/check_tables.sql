-- Called by schema::drift. Facts about the tables $1 that differ from one installation to the next.
-- Locks the tables in ACCESS SHARE mode.
-- Zero rows: none of them exists.
SELECT c.relname::text AS "name!",
       c.relnamespace::regnamespace::text AS "schema!",
       c.relowner::regrole::text AS "owner!",
       c.relkind = 'r' AND pg_relation_size(c.oid) <= 16 * 1024 * 1024 AS "is_small!",
       has_any_column_privilege(c.oid, 'SELECT') AND NOT row_security_active(c.oid) AS "is_readable!",
       id.sequence AS "sequence?",
       coalesce(has_sequence_privilege(id.sequence, 'SELECT')
                AND has_column_privilege(c.oid, id.attnum, 'SELECT'), false) AS "may_read_ids!",
       ARRAY(SELECT x.indexrelid::regclass::text
             FROM pg_index AS x
             WHERE x.indrelid = c.oid
               AND NOT (x.indisvalid AND x.indisready AND x.indislive)) AS "invalid_indexes!"
FROM unnest($1::text[]) AS t (name)
JOIN pg_class AS c ON c.oid = to_regclass(t.name) AND c.relkind IN ('r', 'p')
LEFT JOIN LATERAL (
    SELECT a.attnum, pg_get_serial_sequence(t.name, a.attname)::regclass::text AS sequence
    FROM pg_attribute AS a
    WHERE a.attrelid = c.oid AND a.attname = 'id' AND a.attidentity <> ''
    LIMIT 1) AS id ON true
