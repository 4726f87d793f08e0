-- Records which services use this outbox or inbox. It rewrites no table.

CREATE TABLE outbox_service (
    name text COLLATE "C" PRIMARY KEY,
    runs_functions boolean NOT NULL DEFAULT false,
    recorded_at timestamptz NOT NULL DEFAULT now()
);
COMMENT ON TABLE outbox_service IS
    'The services that have migrated or started this outbox or inbox';
COMMENT ON COLUMN outbox_service.runs_functions IS
    'In an inbox: a Rust service of this name may handle its events. If there is one, no other service starts';

-- An inbox adopts the services that have a lease on it, so that an upgrade stops none of them.
INSERT INTO outbox_service (name, runs_functions)
SELECT DISTINCT d.service, true FROM outbox_destination AS d WHERE d.service IS NOT NULL;

-- Whoever migrates or starts another schema looks for its service here.
GRANT SELECT ON outbox_service TO PUBLIC;

DO $$
BEGIN
    EXECUTE format('ALTER TABLE outbox_service OWNER TO %s',
                   (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox'::regclass));
END
$$;

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- Any dispatcher of an inbox takes any of its events, so two services would each apply only a part (P10).
-- The former names are admitted once, with the new one: a rollback starts, and a removed name stays removed.
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_admit_service(service text, former_names text[], may_share boolean)
RETURNS text[] LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    own_names CONSTANT text[] := array_append(former_names, service);
    owners text[];
BEGIN
    IF EXISTS (SELECT FROM outbox_service AS s WHERE s.name = service AND s.runs_functions) THEN
        RETURN '{}';
    END IF;

    -- Of two services that start together, the second sees the first.
    LOCK TABLE outbox_service IN SHARE ROW EXCLUSIVE MODE;
    owners := ARRAY(SELECT s.name FROM outbox_service AS s WHERE s.runs_functions ORDER BY s.name);
    IF owners = '{}' THEN
        -- A service of 0.9.0 that has started since the migration has only its lease.
        owners := ARRAY(SELECT DISTINCT d.service FROM outbox_destination AS d
                        WHERE d.service IS NOT NULL AND d.routes_until > now() ORDER BY d.service);
    END IF;
    IF owners <> '{}' AND NOT owners && own_names AND NOT may_share THEN
        RETURN owners;
    END IF;

    INSERT INTO outbox_service (name, runs_functions)
    SELECT DISTINCT admitted, true FROM unnest(owners || own_names) AS admitted
    ON CONFLICT (name) DO UPDATE SET runs_functions = true;
    RETURN '{}';
END
$$;

COMMENT ON FUNCTION outbox_admit_service IS
    'At the start of a Rust service: lets it handle this inbox, or else returns the services that it belongs to';

-- It only reads if the service is known, since each replica's migration calls it.
--
-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_record_service(service text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_service AS s WHERE s.name = service) THEN
        INSERT INTO outbox_service (name) VALUES (service) ON CONFLICT DO NOTHING;
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_record_service IS
    'Records that a service lists this outbox or inbox';

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_admit_service, outbox_record_service}';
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

REVOKE ALL ON FUNCTION outbox_admit_service, outbox_record_service FROM PUBLIC;

-- The role dispatcher can have any prefix, so its privilege on outbox_raise_horizon identifies it.
DO $$
DECLARE
    grantee regrole;
BEGIN
    FOR grantee IN
        SELECT g.grantee FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS g
        WHERE p.oid = 'outbox_raise_horizon'::regproc AND g.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_admit_service, outbox_record_service TO %s', grantee);
    END LOOP;
END
$$;
