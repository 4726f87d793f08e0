-- Called by without_inbox::consumer_drift. How each consumer schema differs from the script $1 that makes it.
-- Locks nothing.
-- Zero rows: there is no difference, or no such schema that this role may use.
--
-- A function that differs is not necessarily broken: another version may have installed it.
WITH expected AS MATERIALIZED (
    SELECT n.oid AS schema, n.nspname, created[1] = 'FUNCTION' AS is_function, created[2]::name AS name,
           format('%I.%I', n.nspname, created[2]) AS title
    FROM pg_namespace AS n
    CROSS JOIN regexp_matches($1::text, '\nCREATE (?:OR REPLACE )?(TABLE IF NOT EXISTS|FUNCTION) (\w+)', 'g') AS created
    WHERE n.oid IN (SELECT c.relnamespace FROM pg_class AS c
                    WHERE c.relname IN ('outbox_consumer_marks', 'outbox_consumer_late'))
      AND has_schema_privilege(n.oid, 'USAGE')
), compared AS (
    SELECT e.title, true AS is_broken, CASE
        WHEN c.oid IS NULL THEN 'table %s is missing: restore it from a backup'
        WHEN c.relpersistence <> 'p' THEN
            'table %s is unlogged, so a crash empties it: ALTER TABLE %1$s SET LOGGED'
        WHEN c.relrowsecurity AND c.relforcerowsecurity THEN
            'policies can hide rows of %s: ALTER TABLE %1$s NO FORCE ROW LEVEL SECURITY'
        END AS finding
    FROM expected AS e
    LEFT JOIN pg_class AS c ON c.relnamespace = e.schema AND c.relname = e.name
    WHERE NOT e.is_function
    UNION ALL
    SELECT e.title, false,
           'function %s is missing, changed, or from another version: run `outbox migrate --consumer` '
           'with the newest program'
    FROM expected AS e
    WHERE e.is_function AND NOT EXISTS (
        SELECT FROM pg_proc AS p
        WHERE p.pronamespace = e.schema AND p.proname = e.name
          AND strpos($1::text, '$$' || replace(p.prosrc, E'\r', '') || '$$') > 0
          AND (NOT p.prosecdef OR p.proconfig && ARRAY[format('search_path=%I, pg_temp', e.nspname),
                                                       format('search_path=%s, pg_temp', e.nspname),
                                                       format('search_path="%s", pg_temp', e.nspname)]))
)
SELECT format(finding, title) AS "finding!", is_broken AS "is_broken!"
FROM compared
WHERE finding IS NOT NULL
ORDER BY title
