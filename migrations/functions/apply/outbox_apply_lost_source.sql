-- A test cleaner that disables triggers empties the audit log too. Then only a running dispatcher knows the
-- source that was drawn, so a key is trusted if its message is in flight here.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_lost_source(key text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    parts CONSTANT text[] :=
        regexp_match(key COLLATE "C", '^([0-9a-f]{12})-([0-9]{1,18})(?:-r[0-9]{1,9})?$');
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_audit AS a WHERE a.kind = 'outbox' AND a.action = 'source')
        AND EXISTS (SELECT FROM outbox AS o WHERE o.id = parts[2]::bigint AND o.status = 'processing')
    THEN
        RETURN parts[1];
    END IF;
    RETURN outbox_audited_source();
END
$$;

COMMENT ON FUNCTION outbox_apply_lost_source IS
    'Internal: the source that a key must have if outbox_identity is empty';
