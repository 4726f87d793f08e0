-- Logical replication copies rows but no sequence, and an operator may not set one. So this trigger
-- function advances the ids of the audit log.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_audit_advance_ids() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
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
