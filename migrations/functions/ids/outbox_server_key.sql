-- The key includes the database name: a clone on the same server has the source of its template, so
-- it must not continue with the same ids.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_server_key() RETURNS bigint LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT AS $$
BEGIN
    RETURN (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
        + 'outbox'::regclass::oid::bigint + hashtext(current_database()::text COLLATE "C");
END
$$;
