-- Facts that were read from an error's text, a lease's owner or the audit log get columns. It rewrites no table.
-- From here on, the columns are kept current. The next migration fills them, and the one after that reads them.

ALTER TABLE outbox
    ADD COLUMN key_id bigint,
    ADD COLUMN revision integer NOT NULL DEFAULT 0,
    ADD COLUMN reapplications integer NOT NULL DEFAULT 0,
    ADD COLUMN expired_leases smallint NOT NULL DEFAULT 0,
    ADD COLUMN crashes smallint NOT NULL DEFAULT 0,
    ADD COLUMN alone_in_lease bigint,
    ADD COLUMN stopping_in_lease bigint;

COMMENT ON COLUMN outbox.key_id IS 'The id in its idempotency key, if that is the one from before a late message moved it';
COMMENT ON COLUMN outbox.revision IS 'The revision in its idempotency key: how often an operator has retried or replaced it';
COMMENT ON COLUMN outbox.reapplications IS 'How often an operator has had it applied again';
COMMENT ON COLUMN outbox.expired_leases IS 'Its leases at a handler that have expired since its last result';
COMMENT ON COLUMN outbox.crashes IS 'Those of expired_leases during which its function ran alone';
COMMENT ON COLUMN outbox.alone_in_lease IS 'The lease_version whose expiry counts as a crash of this message';
COMMENT ON COLUMN outbox.stopping_in_lease IS 'The lease_version whose call was in flight when a shutdown began';

-- The generated part below has the function's body.
CREATE FUNCTION outbox_audit_updates_key() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
REVOKE ALL ON FUNCTION outbox_audit_updates_key FROM PUBLIC;

CREATE TRIGGER outbox_audit_updates_key AFTER INSERT ON outbox_audit
    FOR EACH ROW WHEN (NEW.kind = 'message' AND NEW.action IN ('retry', 'replace', 'reapply'))
    EXECUTE FUNCTION outbox_audit_updates_key();

DO $$
DECLARE
    grantee text;
BEGIN
    EXECUTE format('ALTER FUNCTION outbox_audit_updates_key OWNER TO %s',
                   (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox'::regclass));

    -- Roles can have any prefix. A dispatcher is whoever may write error_code.
    FOR grantee IN
        SELECT coalesce(nullif(acl.grantee, 0)::regrole::text, 'PUBLIC')
        FROM pg_attribute AS a, aclexplode(a.attacl) AS acl
        WHERE a.attrelid = 'outbox'::regclass AND a.attname = 'error_code' AND acl.privilege_type = 'UPDATE'
    LOOP
        EXECUTE format('GRANT UPDATE (expired_leases, crashes, alone_in_lease, stopping_in_lease) ON outbox TO %s',
                       grantee);
    END LOOP;
END
$$;

ALTER FUNCTION outbox_delete_replaced RENAME TO outbox_delete_dependents;
ALTER TRIGGER outbox_delete_replaced ON outbox RENAME TO outbox_delete_dependents;
ALTER TRIGGER outbox_truncate_replaced ON outbox RENAME TO outbox_truncate_dependents;

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_require_apply() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    -- The usual case, in one query.
    PERFORM FROM outbox_applied AS a
    WHERE a.message_id = OLD.id AND OLD.status = 'processing'
      AND (SELECT s.kind FROM outbox_response AS s WHERE s.message_id = OLD.id LIMIT 1) IS NULL;
    IF FOUND THEN
        RETURN NEW;
    ELSIF (SELECT e.effect FROM outbox_effects(ARRAY[OLD.id]) AS e) = 'applied' THEN
        RETURN NEW;
    ELSIF OLD.status <> 'processing' THEN
        RAISE EXCEPTION 'message % is not applied, so it cannot be done: use `outbox skip`', OLD.id
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    -- Its dispatcher did not read the record, or a failover has lost it since.
    INSERT INTO outbox_response (message_id, kind) VALUES (OLD.id, 'success') ON CONFLICT DO NOTHING;
    NEW.status := 'pending';
    NEW.available_at := now() + interval '5 seconds';
    NEW.attempts := greatest(OLD.attempts - 1, 0);
    NEW.last_error := 'handler failed: NotApplied: the handler reported success, but did not commit '
                      'outbox_apply';
    NEW.error_code := 'handler_failed';
    NEW.done_at := NULL;
    NEW.queue := NULL;
    RETURN NEW;
END
$$;

COMMENT ON FUNCTION outbox_require_apply IS
    'The function of the trigger outbox_require_apply';

-- This trigger function writes the history of failed attempts. It sees every gate that is resolved, by any
-- version of the program, so it also keeps the gates of a wait (P10) and of an expired idempotency key closed.
--
-- It also takes a handler's text out of last_error, before any other session can see it there. A BEFORE trigger
-- would save that second UPDATE, but make every claim compute size_bytes again.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_record_failure() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off AS $$
DECLARE
    has_failed CONSTANT boolean :=
        OLD.status = 'processing' AND NEW.status IN ('pending', 'dead') AND NEW.last_error IS NOT NULL;
    is_retried CONSTANT boolean := has_failed AND NEW.status = 'pending';
    error record;
    code text := NEW.error_code;
    failure_number bigint;
BEGIN
    error := outbox_split_error(OLD.last_error);
    IF error.text IS NOT NULL AND NEW.last_error = error.withheld AND NEW.status = OLD.status THEN
        -- This is that second UPDATE.
        RETURN NULL;
    END IF;

    IF OLD.status = 'dead' AND NEW.status <> 'dead' AND EXISTS (
        SELECT FROM outbox_wait AS w WHERE w.aggregate_id = OLD.aggregate_id AND w.message_id = OLD.id)
    THEN
        RAISE EXCEPTION 'message % waits for an earlier message of its aggregate: bring that back with `outbox '
            'reconcile --repair`, or give it up with `outbox stop-waiting`', OLD.id
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;

    IF OLD.status = 'dead' AND NEW.status = 'pending' AND EXISTS (
        SELECT FROM outbox_call AS c WHERE c.message_id = OLD.id AND c.is_key_expired)
    THEN
        RAISE EXCEPTION 'message % may have been executed by a provider that no longer knows its key: look it up '
            'there, and run `outbox retry` with --result-file or --not-executed', OLD.id
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;

    -- A dispatcher of 0.9.0 gives every gate the code `failed`. These two must not be retried blindly.
    IF NEW.status = 'dead' AND code = 'failed' AND NEW.last_error ~ '^(TransactionEnded|Crashed):' THEN
        code := split_part(NEW.last_error, ':', 1);
        UPDATE outbox AS o SET error_code = code WHERE o.id = NEW.id;
    END IF;

    -- The lock on the message serializes these writes.
    UPDATE outbox_failure AS f SET is_open = is_retried
    WHERE (f.message_id, f.number) = (NEW.id, 1) AND f.is_open <> is_retried;

    error := outbox_split_error(NEW.last_error);
    failure_number := outbox_failed_tries(NEW.id) + has_failed::integer;
    IF error.text IS NOT NULL THEN
        UPDATE outbox AS o SET last_error = error.withheld WHERE o.id = NEW.id AND o.last_error = NEW.last_error;
        INSERT INTO outbox_failure_text (message_id, number, text) VALUES (NEW.id, failure_number, left(error.text, 500))
        ON CONFLICT (message_id, number) DO UPDATE SET text = excluded.text;
    END IF;

    IF has_failed THEN
        INSERT INTO outbox_failure (message_id, number, is_open, error_code, error)
        VALUES (NEW.id, failure_number, is_retried AND failure_number = 1, code, left(error.withheld, 500))
        ON CONFLICT DO NOTHING;
        IF failure_number > 20 THEN
            DELETE FROM outbox_failure AS f WHERE (f.message_id, f.number) = (NEW.id, failure_number - 19);
            DELETE FROM outbox_failure_text AS t WHERE (t.message_id, t.number) = (NEW.id, failure_number - 19);
        END IF;
    END IF;
    RETURN NULL;
END
$$;

-- This trigger function gives a message a new idempotency key with each retry or replacement, whichever program
-- audits that.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_audit_updates_key() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off AS $$
BEGIN
    IF NEW.name ~ '^[0-9]{1,18}$' THEN
        PERFORM outbox_update_key(NEW.name::bigint);
    END IF;
    RETURN NULL;
END
$$;

-- The revision counts retries and replacements. A moved message keeps its former key until the next of those.
--
-- It counts anew and does not add one, so that loading an audit log changes no key.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_update_key(wanted bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    audited record;
    kept record;
BEGIN
    -- With the lock, the next statements see every earlier action on this message.
    PERFORM FROM outbox AS o WHERE o.id = wanted FOR UPDATE;

    SELECT count(*) FILTER (WHERE a.action IN ('retry', 'replace')) AS revisions,
           count(*) FILTER (WHERE a.action = 'reapply') AS reapplications
    INTO audited FROM outbox_audit AS a WHERE a.kind = 'message' AND a.name = wanted::text;

    SELECT r.former_id, r.key_revision INTO kept FROM outbox_reordered AS r
    WHERE r.message_id = wanted AND r.key_revision IS NOT NULL AND audited.revisions = 0;

    UPDATE outbox AS o
    SET key_id = kept.former_id,
        revision = coalesce(kept.key_revision, audited.revisions),
        reapplications = audited.reapplications
    WHERE o.id = wanted;
END
$$;

COMMENT ON FUNCTION outbox_update_key IS
    'Internal: writes the columns of a message''s idempotency key, after an operator''s action or a move';

-- The message stays one row, and everything that names its id moves with it. So its record still drops its
-- duplicates, its cause still recognizes replays (P11), and `outbox reconcile` of any version finds it. A new
-- table with a message's id needs a line here. Only the audit log keeps the former id.
--
-- The caller has locked the row and the aggregate's guard, and the aggregate has no row in outbox_wait.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_reorder_move(old_id bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    revisions CONSTANT integer := (
        SELECT count(*) FROM outbox_audit AS a
        WHERE a.kind = 'message' AND a.name = old_id::text AND a.action IN ('retry', 'replace'));
    new_id bigint;
    is_copy boolean;
    has_older_key boolean;
BEGIN
    -- The time of its first try is about to go, but may be that of a call.
    PERFORM outbox_note_tries(o.id, true) FROM outbox AS o WHERE o.id = old_id AND o.first_tried_at IS NOT NULL;

    -- With an earlier first try, `outbox verify` would take it to have overtaken the late message.
    UPDATE outbox AS o SET id = DEFAULT, first_tried_at = NULL, done_below = NULL
    WHERE o.id = old_id
    RETURNING o.id, o.headers ? 'outbox-original-id' INTO STRICT new_id, is_copy;

    UPDATE outbox_received SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_traits SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_alias SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_cause SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_cause SET original_id = new_id WHERE original_id = old_id;
    UPDATE outbox_repeat SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_replaced SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_failure SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_failure_text SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_call SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_response SET message_id = new_id WHERE message_id = old_id;
    -- This column has no index.
    IF is_copy THEN
        UPDATE outbox_resend_item SET copy_id = new_id WHERE copy_id = old_id;
    END IF;

    -- After an earlier move, it still has the key from before that, unless it was retried since.
    UPDATE outbox_reordered AS r
    SET message_id = new_id, key_revision = CASE WHEN revisions = 0 THEN r.key_revision END
    WHERE r.message_id = old_id;
    has_older_key := FOUND AND revisions = 0;
    INSERT INTO outbox_reordered (former_id, message_id, key_revision)
    VALUES (old_id, new_id, CASE WHEN NOT has_older_key THEN revisions END);

    PERFORM outbox_update_key(new_id);
    RETURN new_id;
END
$$;

COMMENT ON FUNCTION outbox_reorder_move IS
    'Internal: gives an unfinished message of an inbox the next id, and returns it';

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_update_key}';
    replaced CONSTANT name[] := '{
        outbox_audit_updates_key, outbox_record_failure, outbox_reorder_move, outbox_require_apply}';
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

REVOKE ALL ON FUNCTION outbox_update_key FROM PUBLIC;
