-- Called by schema::limited. Where a migration searches for names and creates new ones: first in the schema that the outbox is in.
-- Locks nothing.
-- Never zero rows: always one.
SELECT concat_ws(', ',
                 (SELECT quote_ident(n.nspname)
                  FROM pg_class AS c
                  JOIN pg_namespace AS n ON n.oid = c.relnamespace
                  WHERE c.oid = to_regclass('outbox_migrations')),
                 nullif(current_setting('search_path'), '')) AS "search_path!"
