-- Called by Service::begin_with_timeouts, in place of begin_receive.sql before schema 50.
-- Locks nothing, but pins the connection in RDS Proxy.
-- Never zero rows.
SELECT pg_catalog.set_config('statement_timeout', '{timeout}', true),
       pg_catalog.set_config('idle_in_transaction_session_timeout', '{timeout}', true)
