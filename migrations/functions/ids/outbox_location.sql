-- This value is the default source. Older programs compute it at each start, so it must stay the
-- same for deduplication ids to be stable (P9).
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_location() RETURNS text LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
DECLARE
    cluster_id bigint;
BEGIN
    IF has_function_privilege('pg_control_system()', 'EXECUTE') THEN
        cluster_id := (SELECT c.system_identifier FROM pg_control_system() AS c);
    END IF;
    RETURN left(md5(concat_ws('/',
        cluster_id,
        (SELECT d.oid FROM pg_database AS d WHERE d.datname = current_database()),
        'outbox'::regclass::oid)), 12);
END
$$;

COMMENT ON FUNCTION outbox_location IS
    'A hash of the cluster, database and table of this outbox';
