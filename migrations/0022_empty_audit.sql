-- Test cleaners empty every table, so an empty audit log accepts DELETE and TRUNCATE.
-- PostgreSQL 15 to 18. Scans and rewrites nothing, and locks no table.

-- With row_security off, a policy that would hide entries raises an error instead.
CREATE OR REPLACE FUNCTION outbox_audit_is_kept() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET row_security = off AS $$
BEGIN
    IF TG_OP = 'UPDATE' OR EXISTS (SELECT FROM outbox_audit) THEN
        RAISE EXCEPTION 'outbox_audit is append-only: entries cannot be changed or deleted'
            USING HINT = 'In a test suite, exclude outbox_audit from the cleaner.';
    END IF;
    -- DELETE removes only rows that the query above sees. TRUNCATE also removes those committed
    -- after the snapshot, which only READ COMMITTED takes after the table is locked.
    IF TG_OP = 'TRUNCATE'
        AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable')
        AND pg_relation_size(TG_RELID) > 0
    THEN
        RAISE EXCEPTION 'outbox_audit is append-only, and may have entries newer than this snapshot'
            USING HINT = 'In a test suite, use DELETE, or TRUNCATE under READ COMMITTED.';
    END IF;
    RETURN NULL;
END
$$;

DO $$
BEGIN
    EXECUTE format('ALTER FUNCTION outbox_audit_is_kept SET search_path = %I, pg_temp',
                   current_schema());
    EXECUTE format('ALTER FUNCTION outbox_audit_is_kept OWNER TO %s',
                   (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox_audit'::regclass));
END
$$;
