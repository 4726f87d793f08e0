-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_resend_copy(resend bigint, ids bigint[])
RETURNS TABLE (original_id bigint, result text, copy_id bigint) LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET lock_timeout = '50ms' AS $$
BEGIN
    FOREACH original_id IN ARRAY ids LOOP
        result := coalesce(outbox_resend_obstacle(original_id, true), 'resent');
        copy_id := NULL;
        IF result = 'resent' THEN
            BEGIN
                SELECT outbox_append_copy(o, resend) INTO copy_id FROM outbox AS o WHERE o.id = original_id;
                IF NOT FOUND THEN
                    result := 'purged';
                END IF;
            EXCEPTION WHEN lock_not_available THEN
                -- Yield, so that a producer does not become the victim of a deadlock.
                RETURN;
            END;
        END IF;
        RETURN NEXT;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_resend_copy IS
    'For `outbox resend again`: appends copies of sent messages, up to the first locked aggregate';
