-- Suspend this role's default privileges. Nobody else sees that: this transaction restores them.
DO $outbox_defaults$
DECLARE
    here CONSTANT oid := (SELECT oid FROM pg_namespace WHERE nspname = current_schema());
    anchor CONSTANT oid := (SELECT oid FROM pg_class WHERE relnamespace = here AND relname = '{anchor}');
    suspend text;
    restore text;
    roles text;
BEGIN
    SELECT string_agg(format('%s REVOKE %s FROM %s;', s.command, s.privilege, s.role), ' '),
           string_agg(format('%s GRANT %s TO %s%s;', s.command, s.privilege, s.role,
                             CASE WHEN a.is_grantable THEN ' WITH GRANT OPTION' END), ' '),
           string_agg(DISTINCT s.role, ', ' ORDER BY s.role)
    INTO suspend, restore, roles
    FROM pg_default_acl AS d
    JOIN (VALUES ('r', 'TABLES'), ('S', 'SEQUENCES'), ('f', 'FUNCTIONS')) AS k (code, objects)
      ON k.code = d.defaclobjtype::text
    CROSS JOIN LATERAL aclexplode(d.defaclacl) AS a
    CROSS JOIN LATERAL (
        SELECT concat('ALTER DEFAULT PRIVILEGES',
                      ' IN SCHEMA ' || nullif(d.defaclnamespace, 0)::regnamespace::text),
               format('%s ON %s', a.privilege_type, k.objects),
               coalesce(nullif(a.grantee, 0)::regrole::text, 'PUBLIC')) AS s (command, privilege, role)
    WHERE pg_get_userbyid(d.defaclrole) = current_user AND d.defaclnamespace IN (0, here)
      AND a.grantee <> d.defaclrole
      -- The migrations expect that PUBLIC may execute a new function, and revoke that themselves.
      AND (a.grantee, k.code) <> (0, 'f')
      -- An installation that already has a default may rely on it for new tables, as pg_dump does.
      AND NOT EXISTS (
          SELECT FROM pg_class AS c
          LEFT JOIN LATERAL aclexplode(c.relacl) AS had ON true
          WHERE c.oid = anchor AND (a.grantee = c.relowner
              OR (a.grantee, a.privilege_type) = (had.grantee, had.privilege_type)));
    IF suspend IS NOT NULL THEN
        -- Two transactions cannot change one catalog row at once.
        PERFORM pg_advisory_xact_lock(hashtextextended('outbox default privileges', 0));
        EXECUTE suspend;
    END IF;
    PERFORM set_config('outbox.restore_defaults', coalesce(restore, ''), true);
    PERFORM set_config('outbox.withheld_from', CASE WHEN anchor IS NULL THEN coalesce(roles, '') ELSE '' END, true);
    -- Where the anchor has row level security, it is the administrator's choice, also for new tables.
    PERFORM set_config('outbox.secured_tables', coalesce(
        (SELECT 'all' FROM pg_class WHERE oid = anchor AND relrowsecurity),
        ARRAY(SELECT oid FROM pg_class WHERE relnamespace = here AND relrowsecurity)::text), true);
    IF anchor IS NULL AND roles IS NOT NULL THEN
        RAISE WARNING 'default privileges were not applied for %: {hint}', roles;
    END IF;
END
$outbox_defaults$;
