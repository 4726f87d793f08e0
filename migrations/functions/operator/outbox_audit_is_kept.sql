-- This trigger function keeps the audit log from being changed or emptied. With row_security off, a
-- policy that would hide entries raises an error instead.
--
-- A test cleaner must be able to empty a new installation, whose log has only the entry of its source. So
-- that statement succeeds, and the entry is put back after it.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_audit_is_kept() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET row_security = off AS $$
DECLARE
    -- One TRUNCATE can empty the logs of several schemas.
    kept CONSTANT text := 'outbox.audit_' || TG_RELID;
BEGIN
    IF TG_WHEN = 'AFTER' THEN
        INSERT INTO outbox_audit OVERRIDING SYSTEM VALUE
        SELECT * FROM jsonb_populate_recordset(NULL::outbox_audit, nullif(current_setting(kept, true), '')::jsonb)
        ON CONFLICT (id) DO NOTHING;
        RETURN NULL;
    ELSIF TG_OP = 'UPDATE' OR EXISTS (SELECT FROM outbox_audit AS a WHERE (a.action, a.before) <> ('source', '{}'))
    THEN
        RAISE EXCEPTION 'outbox_audit is append-only: entries cannot be changed or deleted'
            USING HINT = 'In a test suite, exclude outbox_audit from the cleaner.';
    END IF;
    -- DELETE removes only rows that the query above sees. TRUNCATE also removes those committed
    -- after the snapshot, which only READ COMMITTED takes after the table is locked.
    IF TG_OP = 'TRUNCATE'
        AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable')
        AND pg_relation_size(TG_RELID) > 0
        AND pg_sequence_last_value(pg_get_serial_sequence('outbox_audit', 'id'))
            > coalesce((SELECT max(a.id) FROM outbox_audit AS a), 0)
    THEN
        RAISE EXCEPTION 'outbox_audit is append-only, and may have entries newer than this snapshot'
            USING HINT = 'In a test suite, use DELETE, or TRUNCATE under READ COMMITTED.';
    END IF;
    PERFORM set_config(kept, coalesce((SELECT jsonb_agg(a) FROM outbox_audit AS a), '[]')::text, true);
    RETURN NULL;
END
$$;
