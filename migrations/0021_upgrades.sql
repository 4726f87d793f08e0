-- Privileges for roles of earlier releases, audit ids after logical replication, and a wake-up
-- that allows two-phase commit. PostgreSQL 15 to 18. Scans and rewrites nothing.

-- 1. Migrations 12 to 17 left these privileges to `outbox migrate --roles`. A role is recognized by
-- what it was granted, since its name can have any prefix.
DO $$
DECLARE
    needed record;
BEGIN
    FOR needed IN
        WITH granted AS (
            SELECT a.grantee, format('%s %s.%s', a.privilege_type, t.relname, c.attname) AS privilege
            FROM pg_class AS t
            JOIN pg_attribute AS c ON c.attrelid = t.oid
            CROSS JOIN LATERAL (SELECT * FROM aclexplode(t.relacl)
                                UNION ALL
                                SELECT * FROM aclexplode(c.attacl)) AS a
            WHERE t.oid IN ('outbox'::regclass, 'outbox_audit'::regclass, 'outbox_guard'::regclass)
            UNION ALL
            SELECT a.grantee, 'EXECUTE outbox_enqueue'
            FROM pg_proc AS p
            CROSS JOIN LATERAL aclexplode(p.proacl) AS a
            WHERE p.oid = 'outbox_enqueue(text, text, text, jsonb, jsonb, timestamptz, boolean)'
                          ::regprocedure
        ), roles AS (
            SELECT grantee::regrole AS role, array_agg(privilege) AS privileges
            FROM granted
            -- Not PUBLIC, and not the owner.
            WHERE grantee NOT IN (0, (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass))
            GROUP BY grantee
        )
        SELECT r.role, rule.gets
        FROM roles AS r
        JOIN (VALUES
            -- operators
            (ARRAY['UPDATE outbox.payload', 'INSERT outbox_audit.action'],
             'UPDATE (headers) ON outbox'),
            (ARRAY['UPDATE outbox.payload', 'INSERT outbox_audit.action'],
             'EXECUTE ON FUNCTION outbox_recover'),
            -- dispatchers
            (ARRAY['UPDATE outbox.lease_owner'],
             'SELECT (answered_at, action, kind, name) ON outbox_audit'),
            -- producers
            (ARRAY['EXECUTE outbox_enqueue'], 'SELECT, INSERT ON outbox_new_message'),
            -- readers, who unlike operators may read all of outbox_guard
            (ARRAY['SELECT outbox_audit.reason', 'SELECT outbox_guard.xmin'],
             'SELECT ON outbox_new_message')
        ) AS rule (has, gets) ON r.privileges @> rule.has
    LOOP
        EXECUTE format('GRANT %s TO %s', needed.gets, needed.role);
    END LOOP;
END
$$;

-- 2. Logical replication copies rows but no sequence, and an operator may not set one.
CREATE FUNCTION outbox_audit_advance_ids() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox_audit', 'id');
    used CONSTANT bigint := (SELECT max(a.id) FROM outbox_audit AS a);
BEGIN
    -- `outbox check` changes nothing, and its rollback would not undo this.
    IF used > coalesce(pg_sequence_last_value(ids), 0)
        AND current_setting('outbox.dry_run', true) IS DISTINCT FROM 'on' THEN
        BEGIN
            -- Without the lock, a second setval() could move the sequence backward.
            PERFORM pg_advisory_xact_lock(hashtextextended('outbox audit ids', 0));
            PERFORM setval(ids, used) WHERE used > coalesce(pg_sequence_last_value(ids), 0);
            -- The rollback releases the lock. The sequence keeps its value.
            RAISE SQLSTATE 'OBOX1';
        EXCEPTION WHEN SQLSTATE 'OBOX1' THEN
        END;
    END IF;
    RETURN NULL;
END
$$;

REVOKE ALL ON FUNCTION outbox_audit_advance_ids FROM PUBLIC;

CREATE TRIGGER outbox_audit_advance_ids BEFORE INSERT ON outbox_audit
    FOR EACH STATEMENT EXECUTE FUNCTION outbox_audit_advance_ids();

-- 3. The request for a notification outlives the dispatcher that made it.
CREATE OR REPLACE FUNCTION outbox_wake() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    PERFORM setval('outbox_sleep', 1, false);
    -- PREPARE TRANSACTION fails after a NOTIFY. If the server allows two-phase commit, notify only
    -- while a dispatcher listens. Each listener holds this advisory lock.
    IF current_setting('max_prepared_transactions') <> '0' THEN
        PERFORM FROM pg_locks AS l
        JOIN pg_database AS d ON d.oid = l.database AND d.datname = current_database()
        WHERE l.locktype = 'advisory' AND l.classid = 1868722040 AND l.objid = TG_RELID;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    PERFORM pg_notify('outbox_enqueued', '');
    RETURN NULL;
END
$$;

DO $$
DECLARE
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox_audit'::regclass);
    name text;
BEGIN
    FOREACH name IN ARRAY ARRAY['outbox_audit_advance_ids', 'outbox_wake'] LOOP
        EXECUTE format('ALTER FUNCTION %I SET search_path = %I, pg_temp', name, current_schema());
    END LOOP;
    EXECUTE format('ALTER FUNCTION outbox_audit_advance_ids OWNER TO %s', owner);
END
$$;
