-- Called by Service::store_external, which fills in the schema and the milliseconds, after its BEGIN.
-- Locks nothing. The timeouts keep a request that hangs from holding its aggregate's lock.
-- Never zero rows.
SELECT {schema}.outbox_set_local('statement_timeout', '{timeout}'),
       {schema}.outbox_set_local('idle_in_transaction_session_timeout', '{timeout}')
