-- With `move_within`, it also confirms the next database that this one becomes in that time. The limit keeps a
-- later backup from confirming itself in a rehearsal.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_confirm_original(operator_name text, why text, move_within interval)
RETURNS text LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    kept outbox_identity;
BEGIN
    INSERT INTO outbox_identity (source, move_expected_until) VALUES (outbox_audited_source(), now() + move_within)
    ON CONFLICT (one) DO UPDATE SET location = excluded.location, move_expected_until = excluded.move_expected_until
    RETURNING * INTO kept;

    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (operator_name, 'source', 'outbox', 'outbox', why, jsonb_build_object('source', kept.source),
            jsonb_strip_nulls(jsonb_build_object('source', kept.source, 'move_expected_until', kept.move_expected_until)));
    RETURN kept.source;
END
$$;

COMMENT ON FUNCTION outbox_confirm_original IS
    'For `outbox source --keep`: ends the pause of a database that has moved, and returns its source';
