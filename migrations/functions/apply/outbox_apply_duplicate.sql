-- The aggregate is past this message, and this transaction has not applied it. `applied_revision` is that
-- of its record, if it has one. `revisions` are the operators' retries and replacements, in order.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_duplicate(wanted bigint, applied_revision integer, revisions text[])
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF applied_revision IS NULL THEN
        PERFORM outbox_apply_reject(wanted, 'was not applied, but a later message of its aggregate was: '
            'roll back, and run `outbox verify` on this schema');
    ELSIF 'replace' = ANY (revisions[applied_revision + 1:]) THEN
        PERFORM outbox_apply_reject(wanted, 'was applied before an operator replaced it, so the new '
            'contents cannot be applied: roll back, and skip it');
    ELSIF cardinality(revisions) > applied_revision OR outbox_requires_apply()
        OR outbox_required_types() <> '{}'
    THEN
        PERFORM FROM outbox_effects(ARRAY[wanted]) AS e WHERE e.effect = 'refused';
        IF FOUND THEN
            PERFORM outbox_apply_reject(wanted, 'was recorded by a request that then failed, so its '
                'effect may be missing: roll back, and see `outbox status`');
        END IF;
    END IF;
    RETURN false;
END
$$;

COMMENT ON FUNCTION outbox_apply_duplicate IS
    'Internal: returns false for a message that was applied before, or rejects it if that is in doubt';
