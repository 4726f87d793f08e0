-- Lets the replicas of a service share a scheduled reconciliation, and adds outbox_set_local. It
-- rewrites no table.

CREATE TABLE outbox_schedule (
    key text COLLATE "C" PRIMARY KEY,
    inbox_source text NOT NULL,
    lease_version bigint NOT NULL DEFAULT 0,
    lease_until timestamptz NOT NULL DEFAULT now(),
    progress jsonb
);
COMMENT ON TABLE outbox_schedule IS
    'How far each scheduled reconciliation has come, and the lease of the process that runs it';

DO $$
DECLARE
    reader regrole;
BEGIN
    EXECUTE format('ALTER TABLE outbox_schedule OWNER TO %s',
                   (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox'::regclass));

    -- Roles can have any prefix. Those that read the results of schedules may also read their progress.
    FOR reader IN
        SELECT DISTINCT acl.grantee::regrole
        FROM pg_class AS c, aclexplode(c.relacl) AS acl
        WHERE c.oid = 'outbox_reconciliation'::regclass AND acl.privilege_type = 'SELECT'
          AND acl.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT SELECT ON outbox_schedule TO %s', reader);
    END LOOP;
END
$$;

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- Takes the lease if it has expired, or renews it for the holder of `held_version`. A duration of zero releases
-- it, and NULL only reads. `new_version` is NULL unless the caller now has the lease.
--
-- It returns no row if dispatchers, or readers, already have 100 other schedules.
--
-- Execute: dispatcher, operator, reader
CREATE OR REPLACE FUNCTION outbox_lease_schedule(
    schedule text, consumer_source text, held_version bigint, duration interval)
RETURNS TABLE (new_version bigint, stored_progress jsonb) LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    own_key CONSTANT text := outbox_schedule_key(schedule);
    taken_version bigint;
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_schedule AS s WHERE s.key = own_key) THEN
        DELETE FROM outbox_schedule AS s WHERE s.lease_until < now() - interval '7 days';
        INSERT INTO outbox_schedule (key, inbox_source)
        SELECT own_key, left(consumer_source, 300)
        WHERE (SELECT count(*) FROM outbox_schedule AS s
               WHERE split_part(s.key, ':', 1) = split_part(own_key, ':', 1)) < 100
        ON CONFLICT (key) DO NOTHING;
    END IF;

    UPDATE outbox_schedule AS s
    SET lease_version = s.lease_version + 1, lease_until = now() + least(duration, interval '10 minutes')
    WHERE s.key = own_key AND duration IS NOT NULL
      AND (s.lease_until <= now() OR s.lease_version = held_version)
    RETURNING s.lease_version INTO taken_version;

    RETURN QUERY SELECT taken_version, s.progress FROM outbox_schedule AS s WHERE s.key = own_key;
END
$$;

COMMENT ON FUNCTION outbox_lease_schedule IS
    'Internal: lets one process run a scheduled reconciliation, and returns its progress';

-- Returns false, and writes nothing, if another process has taken the lease.
--
-- Execute: dispatcher, operator, reader
CREATE OR REPLACE FUNCTION outbox_save_schedule(schedule text, held_version bigint, new_progress jsonb)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    IF octet_length(new_progress::text) > 2000000 THEN
        RAISE EXCEPTION 'the progress of a schedule is limited to 2 MB' USING ERRCODE = 'program_limit_exceeded';
    END IF;

    UPDATE outbox_schedule AS s SET progress = new_progress
    WHERE s.key = outbox_schedule_key(schedule) AND s.lease_version = held_version;
    RETURN FOUND;
END
$$;

COMMENT ON FUNCTION outbox_save_schedule IS 'Internal: stores the progress of a scheduled reconciliation';

-- RDS Proxy pins a connection that sends SET or set_config, but not one that calls a function.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_set_local(setting text, value text) RETURNS text
LANGUAGE sql AS $$
    SELECT pg_catalog.set_config(setting, value, true)
$$;

COMMENT ON FUNCTION outbox_set_local IS
    'Changes a setting until the transaction ends, with the privileges of its caller';

-- A login that only reads can run a schedule too. Its rows are separate from those of dispatchers, so it can
-- neither take their lease nor change what they report.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_schedule_key(schedule text) RETURNS text LANGUAGE sql STABLE AS $$
    -- Here, current_user is the owner of the calling function.
    SELECT CASE WHEN has_column_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user),
                                          'outbox', 'lease_version', 'UPDATE')
                THEN 'dispatcher:' ELSE 'reader:' END || left(schedule, 100);
$$;

COMMENT ON FUNCTION outbox_schedule_key IS 'Internal: the key of this session''s row in outbox_schedule';

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_lease_schedule, outbox_save_schedule, outbox_schedule_key, outbox_set_local}';
    replaced CONSTANT name[] := '{}';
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

REVOKE ALL ON FUNCTION outbox_lease_schedule, outbox_save_schedule, outbox_schedule_key FROM PUBLIC;

GRANT EXECUTE ON FUNCTION outbox_set_local TO PUBLIC;

-- The role dispatcher can have any prefix, so its privilege on outbox_raise_horizon identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_raise_horizon'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_lease_schedule, outbox_save_schedule TO %s', grantee);
    END LOOP;
END
$$;

-- The role operator can have any prefix, so its privilege on outbox_erase identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_erase'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_lease_schedule, outbox_save_schedule TO %s', grantee);
    END LOOP;
END
$$;

-- The role reader can have any prefix, so its privilege on outbox_effects identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_effects'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_lease_schedule, outbox_save_schedule TO %s', grantee);
    END LOOP;
END
$$;
