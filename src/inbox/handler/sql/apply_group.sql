-- Called by GroupApplier::record, which fills in the schema. Records the usual ones of the messages $2 as applied.
-- Locks their aggregates $3 unless those are locked, and then their rows in outbox_applied_last.
-- Never zero rows: the id of the transaction, its server, and the results of outbox_apply_group.
--
-- apply.sql explains the setting.
SELECT pg_current_xact_id()::text::bigint,
       pg_catalog.pg_postmaster_start_time(),
       g.causes,
       g.applied_before,
       CASE WHEN version() COLLATE "C" NOT ILIKE ALL ('{%windows%,%mingw%,%visual c%}')
            THEN {schema}.outbox_set_local('client_connection_check_interval', '200ms') END
FROM {schema}.outbox_apply_group($1::text, $2::bigint[], $3::text[]) AS g
