-- This stands in for a lost row of outbox_identity. An installation from before schema 43 has no audit entry
-- unless its source was changed.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_audited_source() RETURNS text LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
BEGIN
    RETURN coalesce(
        (SELECT a.after ->> 'source' FROM outbox_audit AS a
         WHERE a.kind = 'outbox' AND a.action = 'source' ORDER BY a.id DESC LIMIT 1),
        outbox_location());
END
$$;

COMMENT ON FUNCTION outbox_audited_source IS
    'The source that `outbox migrate` would restore: the last audited one, or else the location';
