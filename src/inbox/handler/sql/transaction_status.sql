-- Called by Applier after a function has timed out. Whether the transaction with the id $1 on the server $2 has been rolled back.
-- Locks nothing.
-- Never zero rows: NULL if the server no longer knows it, or is another one, where a failover has aborted it.
SELECT CASE WHEN pg_postmaster_start_time() = $2::timestamptz THEN pg_xact_status($1::bigint::text::xid8) = 'aborted' END
    AS is_aborted
