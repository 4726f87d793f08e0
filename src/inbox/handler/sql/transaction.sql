-- Called by Handler::transact before COMMIT. The id of the current transaction.
-- Locks nothing.
-- Never zero rows: it fails if the transaction is aborted.
SELECT pg_current_xact_id()::text AS "id!"
