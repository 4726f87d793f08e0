-- Called by without_inbox::set_consumer_retention. Keeps single ids for $1 seconds.
-- Locks the row of settings.
-- Never zero rows: always writes one.
WITH changed AS (
    INSERT INTO outbox_consumer_settings (retention) VALUES (justify_hours(make_interval(secs => $1)))
    ON CONFLICT (singleton) DO UPDATE SET retention = excluded.retention
    RETURNING retention
)
INSERT INTO outbox_consumer_audit (acted_by, reason, action, subject)
SELECT $2::text, $3::text, 'retention', retention::text
FROM changed
-- Fails here, and not in a consumer, if the cutoff is out of range.
WHERE now() - retention IS NOT NULL
