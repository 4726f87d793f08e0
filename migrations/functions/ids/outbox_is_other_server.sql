-- PostgreSQL parses a trigger's condition anew for every statement, but keeps the plans of a function.
-- Moving the longest condition into one saves producers more than the condition above costs them.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_is_other_server(server regclass, messages regclass) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN pg_sequence_last_value(server) IS DISTINCT FROM
        (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
        + messages::oid::bigint + hashtext(pg_relation_filepath(server) COLLATE "C");
END
$$;

COMMENT ON FUNCTION outbox_is_other_server IS
    'The condition of the trigger outbox_other_server: whether outbox_server_key() has changed';
