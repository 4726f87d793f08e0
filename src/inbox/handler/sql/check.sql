-- Called by Applier before each COMMIT. Fails unless this is still the transaction with the id $1.
-- Locks nothing.
-- Never zero rows.
--
-- The function may have switched to a role without any privilege, so a cast raises the error.
SELECT CAST(CASE WHEN pg_catalog.pg_current_xact_id_if_assigned()::text = $1::text THEN '0'
                 ELSE '{ended}' END AS integer)
