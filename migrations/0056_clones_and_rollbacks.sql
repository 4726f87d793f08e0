-- Ids also jump ahead in a clone that has taken the name of its template, and a consumer that leaves its
-- direct route stays owed.

-- The stored key of the server gets its new form, or this upgrade would look like a restore. A key that
-- is outdated stays so, and so does that of a database which has moved.
DO $$
BEGIN
    IF pg_sequence_last_value('outbox_server') = outbox_server_key()
        AND NOT EXISTS (SELECT FROM outbox_identity AS i WHERE i.location <> outbox_location())
    THEN
        -- This gives the sequence a new file, so that its value commits or rolls back with the functions.
        ALTER SEQUENCE outbox_server RESTART;
        PERFORM setval('outbox_server', (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
            + 'outbox'::regclass::oid::bigint + hashtext(pg_relation_filepath('outbox_server') COLLATE "C"));
    END IF;
END
$$;

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- A route that lacks an inbox may only be rolled back. So the inbox is owed all that it misses from now
-- on, until an operator removes it (P12).
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_leave_route(consumer integer, type_name text, dispatcher text)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- The lock keeps outbox_end_catch_up from clearing the mark meanwhile.
    PERFORM FROM outbox_direct_consumer AS c WHERE c.id = consumer FOR UPDATE;
    UPDATE outbox_direct_route AS r SET is_routed = false, unlisted_since = coalesce(r.unlisted_since, now())
    WHERE (r.consumer_id, r.aggregate_type) = (consumer, type_name);
    UPDATE outbox_direct_consumer AS c SET behind_since = coalesce(c.behind_since, now()) WHERE c.id = consumer;
END
$$;

COMMENT ON FUNCTION outbox_leave_route IS 'Internal: a leased route of this type no longer has this consumer';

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

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{}';
    replaced CONSTANT name[] := '{
        outbox_is_other_server, outbox_leave_route, outbox_server_key}';
    name text;
BEGIN
    FOREACH name IN ARRAY created LOOP
        EXECUTE format('ALTER FUNCTION %I OWNER TO %s', name, owner);
    END LOOP;
    FOR name IN
        SELECT p.proname FROM pg_proc AS p
        WHERE p.pronamespace = schema AND p.proname = ANY (created || replaced)
          AND (p.prosecdef OR p.proconfig::text LIKE '%search_path=%')
    LOOP
        EXECUTE format('ALTER FUNCTION %I SET search_path = %s, pg_temp', name, schema);
    END LOOP;
END
$$;
