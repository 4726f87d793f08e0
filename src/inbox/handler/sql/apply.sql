-- Called by Applier::apply, which fills in the schema. Records the key $1 as applied.
-- Locks the aggregate's row in outbox_applied_last, and waits.
-- Never zero rows: the id of the transaction, its server, and whether the message is new.
--
-- The id comes first. On a standby it fails as read-only, whether or not the message has arrived there.
--
-- After a timeout, the setting makes the server notice the closed connection and abort the
-- function's statement, which releases its locks before the retry gives up waiting for them.
-- Windows servers do not support it.
SELECT pg_current_xact_id()::text::bigint,
       pg_catalog.pg_postmaster_start_time(),
       {schema}.outbox_apply($1::text),
       CASE WHEN version() COLLATE "C" NOT ILIKE ALL ('{%windows%,%mingw%,%visual c%}')
            THEN {schema}.outbox_set_local('client_connection_check_interval', '200ms') END
