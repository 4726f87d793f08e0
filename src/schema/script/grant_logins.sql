-- Make each login a member of its role. Memberships that are not listed stay.
DECLARE
    wanted record;
    statement text;
    denied text[];
BEGIN
    FOR wanted IN SELECT * FROM unnest(ARRAY[{roles}], ARRAY[{logins}]) AS membership (role, login) LOOP
        IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = wanted.login) THEN
            RAISE EXCEPTION 'this server has no login %: correct its name, or ask an administrator to run '
                '`CREATE ROLE % LOGIN` and to give it a password', wanted.login, quote_ident(wanted.login);
        END IF;
        -- Repeating a grant would need the right to make it.
        CONTINUE WHEN pg_has_role(wanted.login, to_regrole(wanted.role), 'USAGE');
        statement := format('GRANT %I TO %I', wanted.role, wanted.login);
        BEGIN
            EXECUTE statement;
        EXCEPTION
            WHEN unique_violation THEN
                NULL;  -- granted concurrently, from another database
            WHEN insufficient_privilege OR undefined_object THEN
                denied := denied || statement;
        END;
    END LOOP;
    IF denied IS NOT NULL THEN
        RAISE EXCEPTION 'role % may not grant these roles: ask an administrator to run `%`', current_user,
            array_to_string(denied, '; ');
    END IF;
END;
