-- Called by Applier after a function has timed out. Whether the transaction with the id $1 has been rolled back.
-- Locks nothing.
-- Never zero rows: NULL if the server no longer knows it.
SELECT pg_xact_status($1::bigint::text::xid8) = 'aborted' AS is_aborted
