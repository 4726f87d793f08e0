-- `outbox verify` needs to know of expired leases, to tell a duplicate from an overtaken message.
-- Neither scans nor rewrites a table.

ALTER TABLE outbox ADD COLUMN lease_expired_at timestamptz;
COMMENT ON COLUMN outbox.lease_expired_at IS 'When a dispatcher last found its lease expired';

-- Every role that can claim or verify today can still do so.
DO $$
DECLARE
    privilege text;
    name text;
BEGIN
    FOR privilege, name IN
        SELECT g.privilege_type, CASE WHEN g.grantee = 0 THEN 'PUBLIC' ELSE g.grantee::regrole::text END
        FROM pg_attribute AS a
        CROSS JOIN aclexplode(a.attacl) AS g
        WHERE a.attrelid = 'outbox'::regclass AND a.attname = 'lease_version'
          AND g.privilege_type IN ('SELECT', 'UPDATE')
    LOOP
        EXECUTE format('GRANT %s (lease_expired_at) ON outbox TO %s', privilege, name);
    END LOOP;
END
$$;
