-- The key includes the path of a file, and with it the database's oid. A clone on the same server has
-- the source of its template, and can be given its name, so it must not continue with the same ids. A
-- path costs a producer less than a query of pg_database, and no TRUNCATE or VACUUM changes that of
-- this sequence. outbox_is_other_server repeats the expression.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_server_key() RETURNS bigint LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT AS $$
BEGIN
    RETURN (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
        + 'outbox'::regclass::oid::bigint + hashtext(pg_relation_filepath('outbox_server') COLLATE "C");
END
$$;
