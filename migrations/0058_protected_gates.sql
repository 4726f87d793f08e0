-- Only an operator can open a gate that keeps a promise. It rewrites no table.

-- The generated part below has the function's body.
CREATE FUNCTION outbox_protect_gate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
REVOKE ALL ON FUNCTION outbox_protect_gate FROM PUBLIC;

DO $$
BEGIN
    EXECUTE format('ALTER FUNCTION outbox_protect_gate OWNER TO %s',
                   (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox'::regclass));
END
$$;

-- Roles can have any prefix, so an operator is whoever may skip a message. The condition sees the role of the
-- statement, which inside our own functions is the owner. A BEFORE trigger would lock each row of every claim twice.
CREATE TRIGGER outbox_protect_gate AFTER UPDATE OF status ON outbox
    FOR EACH ROW WHEN (OLD.status = 'dead' AND NEW.status <> 'dead'
                       AND NOT has_column_privilege('outbox'::regclass, 'skip_reason', 'UPDATE'))
    EXECUTE FUNCTION outbox_protect_gate();

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- This trigger function keeps a role that is no operator from opening a gate that keeps P10, P11 or P14. A
-- responder cannot read the payload on which that decision depends. The kinds are those with `guards_promise` in
-- src/model/gate_kind.rs.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_protect_gate() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    -- Only a message that was never claimed still has the kinds of its arrival. Up to schema 42, those had no code.
    stored_kinds CONSTANT text :=
        CASE WHEN OLD.lease_version = 0 THEN coalesce(OLD.error_code, OLD.last_error) END;
    effect CONSTANT text := (SELECT e.effect FROM outbox_effects(ARRAY[OLD.id]) AS e);
    kind CONSTANT text := coalesce(
        (SELECT 'MissingPredecessor' FROM outbox_wait AS w
         WHERE w.aggregate_id = OLD.aggregate_id AND w.message_id = OLD.id),
        (SELECT 'KeyExpired' FROM outbox_call AS c WHERE c.message_id = OLD.id AND c.is_key_expired),
        substring(stored_kinds FROM 'MissingPredecessor|ChangedReplay|ConflictingId|PossibleDuplicate|LateArrival'),
        CASE WHEN effect = 'refused' THEN 'RefusedButRecorded'
             WHEN effect = 'unapplied' THEN 'NotApplied'
             WHEN OLD.last_error LIKE 'TransactionEnded:%' THEN 'TransactionEnded' END);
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

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{}';
    replaced CONSTANT name[] := '{
        outbox_protect_gate}';
    name text;
BEGIN
    FOREACH name IN ARRAY created LOOP
        EXECUTE format('ALTER FUNCTION %I OWNER TO %s', name, owner);
    END LOOP;
    FOR name IN
        SELECT p.proname FROM pg_proc AS p
        WHERE p.pronamespace = schema AND p.proname = ANY (created || replaced)
          AND (p.prosecdef OR p.proconfig::text LIKE '%search_path=%')
    LOOP
        EXECUTE format('ALTER FUNCTION %I SET search_path = %s, pg_temp', name, schema);
    END LOOP;
END
$$;
