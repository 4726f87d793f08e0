-- Called by inspect::checks. Whether a prepared transaction can outlive its order guard.
-- Locks nothing.
-- Zero rows: the table is missing, which is reported as drift.
SELECT c.relpersistence = 'u'
           AND current_setting('max_prepared_transactions') <> '0' AS "is_at_risk!",
       format('%s.%I', c.relnamespace::regnamespace, c.relname) AS "table!"
FROM pg_class AS c
WHERE c.oid = to_regclass('outbox_guard')
