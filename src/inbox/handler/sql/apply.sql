-- Called by Applier::apply, which fills in the schema. Records the key $1 as applied.
-- Locks the aggregate's row in outbox_applied_last, and waits.
-- Never zero rows: whether the message is new, and the id of the transaction.
--
-- After a timeout, the setting makes the server notice the closed connection and abort the
-- function's statement, which releases its locks before the retry gives up waiting for them.
-- Windows servers do not support it.
SELECT {schema}.outbox_apply($1::text),
       pg_current_xact_id()::text::bigint,
       CASE WHEN version() COLLATE "C" NOT ILIKE ALL ('{%windows%,%mingw%,%visual c%}')
            THEN set_config('client_connection_check_interval', '200ms', true) END
