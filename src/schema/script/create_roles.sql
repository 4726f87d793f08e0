-- Create the missing roles.
DECLARE
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    wanted text;
BEGIN
    -- GRANT by another role would succeed without granting anything.
    IF NOT pg_has_role(owner, 'USAGE') THEN
        RAISE EXCEPTION 'role % does not own the outbox and cannot grant privileges: run this '
            'script as %', current_user, owner;
    END IF;
    FOREACH wanted IN ARRAY ARRAY[{roles}] LOOP
        CONTINUE WHEN to_regrole(wanted) IS NOT NULL;
        BEGIN
            EXECUTE format('CREATE ROLE %I NOLOGIN', wanted);
        EXCEPTION
            WHEN duplicate_object OR unique_violation THEN
                NULL;  -- created concurrently, from another database
            WHEN insufficient_privilege THEN
                RAISE EXCEPTION 'role % may not create roles: ask an administrator to create % as '
                    'NOLOGIN', current_user, concat_ws(', ', {roles});
        END;
    END LOOP;
END;
