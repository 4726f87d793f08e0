-- The kind of a failure is stored, so that nothing has to parse `last_error`.
-- Neither scans nor rewrites a table.

ALTER TABLE outbox ADD COLUMN error_code text;
COMMENT ON COLUMN outbox.error_code IS
    'The kind of the last failure; NULL if there is none, or if an older dispatcher wrote it';

-- Whoever may read or write the error may do so with its code.
DO $$
DECLARE
    privilege text;
    name text;
BEGIN
    FOR privilege, name IN
        SELECT g.privilege_type, CASE WHEN g.grantee = 0 THEN 'PUBLIC' ELSE g.grantee::regrole::text END
        FROM pg_attribute AS a
        CROSS JOIN aclexplode(a.attacl) AS g
        WHERE a.attrelid = 'outbox'::regclass AND a.attname = 'last_error'
          AND g.privilege_type IN ('SELECT', 'UPDATE')
    LOOP
        EXECUTE format('GRANT %s (error_code) ON outbox TO %s', privilege, name);
    END LOOP;
END
$$;
