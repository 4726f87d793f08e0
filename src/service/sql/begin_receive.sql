-- Called by Service::begin_with_timeouts, which fills in the schema and the milliseconds.
-- Locks nothing.
-- Never zero rows.
SELECT {schema}.outbox_set_local('statement_timeout', '{timeout}'),
       {schema}.outbox_set_local('idle_in_transaction_session_timeout', '{timeout}')
