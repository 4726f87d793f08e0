-- This trigger function keeps the audit log from being changed or emptied. With row_security off, a
-- policy that would hide entries raises an error instead.
--
-- Execute: owner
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
