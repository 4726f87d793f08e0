-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_settle_move() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    is_expected boolean;
    drawn CONSTANT text := right(gen_random_uuid()::text, 12);
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_identity AS i WHERE i.location <> outbox_location())
        OR outbox_pause() IS NOT NULL
    THEN
        RETURN;
    END IF;

    SELECT i.move_expected_until > now() INTO is_expected
    FROM outbox_identity AS i WHERE i.location <> outbox_location() FOR UPDATE;
    IF NOT FOUND THEN
        -- Another session was first.
        RETURN;
    ELSIF is_expected THEN
        PERFORM outbox_confirm_original(session_user, 'the move was expected', NULL);
        RETURN;
    END IF;

    -- Its entry looks like that of a new installation, which is the only kind that a test cleaner can empty.
    UPDATE outbox_identity SET source = drawn, location = DEFAULT, move_expected_until = NULL WHERE one;
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (session_user, 'source', 'outbox', 'outbox', 'a copy of an unused database', '{}',
            jsonb_build_object('source', drawn));
END
$$;

COMMENT ON FUNCTION outbox_settle_move IS
    'Internal: confirms a move that was expected, and gives the copy of an unused database a new source';
