-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_check_predecessor(wanted bigint, predecessor bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF (SELECT e.effect FROM outbox_effects(ARRAY[predecessor]) AS e) <> 'applied' THEN
        PERFORM outbox_apply_reject(wanted, format(
            'is behind message %s, which is not applied: roll back', predecessor));
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_apply_check_predecessor IS
    'Internal: with --require-apply, rejects a message whose unfinished predecessor is not applied';
