-- Called by reconcile::server. This server's clock and role, and where consumers have records.
-- Locks nothing.
-- Never zero rows: always one.
SELECT now() AS "now!",
       pg_is_in_recovery() AS "is_standby!",
       to_regclass('outbox_consumed') IS NOT NULL AS "has_legacy_marks!",
       ARRAY(SELECT DISTINCT c.relnamespace::regnamespace::text FROM pg_class AS c
             WHERE c.relname = 'outbox_consumed' OR (c.relname = 'outbox' AND EXISTS (
                 SELECT FROM pg_trigger AS t WHERE t.tgrelid = c.oid AND t.tgname = 'outbox_inbox'))
             ORDER BY 1 LIMIT 20) AS "consumer_schemas!"
