-- Called by Applier after each function. Fails unless this is still the transaction with the id $1.
-- Locks nothing.
-- Never zero rows.
--
-- The function may have switched to a role without any privilege, so a cast raises the error.
SELECT CAST(CASE WHEN pg_catalog.pg_current_xact_id_if_assigned()::text = $1::text THEN '0'
                 WHEN pg_catalog.pg_xact_status($1::text::xid8) = 'committed' THEN '{committed}'
                 ELSE '{rolled_back}' END AS integer)
