-- This trigger function keeps a role that is no operator from opening a gate that keeps P10, P11 or P14. A
-- responder cannot read the payload on which that decision depends. The kinds are those with `guards_promise` in
-- src/model/gate_kind.rs.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_protect_gate() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    -- Only a message that was never claimed still has the kinds of its arrival.
    stored_kinds CONSTANT text := CASE WHEN OLD.lease_version = 0 THEN OLD.error_code END;
    effect CONSTANT text := (SELECT e.effect FROM outbox_effects(ARRAY[OLD.id]) AS e);
    kind CONSTANT text := coalesce(
        (SELECT 'MissingPredecessor' FROM outbox_wait AS w
         WHERE w.aggregate_id = OLD.aggregate_id AND w.message_id = OLD.id),
        (SELECT 'KeyExpired' FROM outbox_call AS c WHERE c.message_id = OLD.id AND c.is_key_expired),
        substring(stored_kinds FROM 'MissingPredecessor|ChangedReplay|ConflictingId|PossibleDuplicate|LateArrival'),
        CASE WHEN effect = 'refused' THEN 'RefusedButRecorded'
             WHEN effect = 'unapplied' THEN 'NotApplied'
             WHEN OLD.error_code = 'TransactionEnded' THEN 'TransactionEnded' END);
BEGIN
    IF kind IS NOT NULL THEN
        RAISE EXCEPTION 'message % is a % gate, which only the operator role can resolve', OLD.id, kind
            USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_protect_gate IS
    'Denies a responder the retry of a gate that needs a decision';
