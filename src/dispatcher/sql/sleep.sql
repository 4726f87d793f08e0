-- Called by dispatcher::sleep. Says that a dispatcher sleeps, so that the next insert wakes it; see the trigger outbox_wake.
-- Locks nothing.
-- Zero rows: it is said already, and nothing was inserted since.
SELECT setval('outbox_sleep', 2) AS "said!"
WHERE pg_sequence_last_value('outbox_sleep') IS NULL
