-- Called by resend::begin_resending. Serializes changes to resends and their holds.
-- Locks an advisory key, and waits. The timeout frees it if this process freezes.
-- Never zero rows: always one.
SELECT set_config('idle_in_transaction_session_timeout', '5s', true)
FROM pg_advisory_xact_lock(hashtextextended('outbox resend', 'outbox'::regclass::oid::bigint))
