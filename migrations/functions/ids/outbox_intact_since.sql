-- A restart, a promotion and a restore all look alike from here, so each counts as a possible loss.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_intact_since() RETURNS timestamptz LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    -- Nothing was stored since the server changed, so that change has no time yet.
    IF pg_sequence_last_value('outbox_server') <> outbox_server_key() THEN
        RETURN now();
    END IF;
    RETURN greatest(pg_postmaster_start_time(), to_timestamp(pg_sequence_last_value('outbox_server_since') / 1e6));
END
$$;

COMMENT ON FUNCTION outbox_intact_since IS
    'The time since which this database has had the same server, and so cannot have lost a commit';
