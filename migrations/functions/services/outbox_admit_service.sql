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
