-- The text of a handler's error moves to a table that only those may read who may read payloads. It rewrites no table.

ALTER TABLE outbox ADD COLUMN cause_key text;
COMMENT ON COLUMN outbox.cause_key IS 'The key of the cause of last_error, if that withholds a handler''s text';

CREATE TABLE outbox_failure_text (
    message_id bigint NOT NULL,
    number bigint NOT NULL,
    text text NOT NULL,
    PRIMARY KEY (message_id, number)
);
COMMENT ON TABLE outbox_failure_text IS
    'What a handler said at each failure of outbox_failure. It may quote the payload, so last_error withholds it';

DO $$
DECLARE
    granted record;
BEGIN
    EXECUTE format('ALTER TABLE outbox_failure_text OWNER TO %s',
                   (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox'::regclass));

    -- Roles can have any prefix. Each gets on the new column what it has on error_code.
    FOR granted IN
        SELECT acl.privilege_type, coalesce(nullif(acl.grantee, 0)::regrole::text, 'PUBLIC') AS grantee
        FROM pg_attribute AS a, aclexplode(a.attacl) AS acl
        WHERE a.attrelid = 'outbox'::regclass AND a.attname = 'error_code'
    LOOP
        EXECUTE format('GRANT %s (cause_key) ON outbox TO %s', granted.privilege_type, granted.grantee);
    END LOOP;

    -- Whoever may read all columns may read payloads.
    FOR granted IN
        SELECT DISTINCT acl.grantee::regrole
        FROM pg_class AS c, aclexplode(c.relacl) AS acl
        WHERE c.oid = 'outbox'::regclass AND acl.privilege_type = 'SELECT' AND NOT c.relrowsecurity
          AND acl.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT SELECT ON outbox_failure_text TO %s', granted.grantee);
    END LOOP;
END
$$;

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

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
        VALUES (NEW.id, failure_number, is_retried AND failure_number = 1, NEW.error_code, left(error.withheld, 500))
        ON CONFLICT DO NOTHING;
        IF failure_number > 20 THEN
            DELETE FROM outbox_failure AS f WHERE (f.message_id, f.number) = (NEW.id, failure_number - 19);
            DELETE FROM outbox_failure_text AS t WHERE (t.message_id, t.number) = (NEW.id, failure_number - 19);
        END IF;
    END IF;
    RETURN NULL;
END
$$;

-- A dispatcher puts what a handler has said after "; response: ". That text may quote the payload. `text` is NULL
-- if the error has none, or withholds it already.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_split_error(error text, OUT withheld text, OUT text text)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    separator CONSTANT text := '; response: ';
    placeholder CONSTANT text := '(withheld)';
    place CONSTANT integer := nullif(strpos(error, separator), 0);
BEGIN
    text := nullif(substr(error, place + length(separator)), placeholder);
    withheld := coalesce(left(error, place - 1) || separator || placeholder, error);
END
$$;

COMMENT ON FUNCTION outbox_split_error IS
    'Internal: an error as every reader may see it, and the handler''s text that this withholds';

-- This trigger function deletes what belongs to a deleted message.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_delete_replaced() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM outbox_replaced WHERE true;
        DELETE FROM outbox_failure WHERE true;
        DELETE FROM outbox_failure_text WHERE true;
        DELETE FROM outbox_call WHERE true;
        DELETE FROM outbox_cause WHERE true;
        DELETE FROM outbox_repeat WHERE true;
        DELETE FROM outbox_unhandled WHERE true;
        DELETE FROM outbox_reordered WHERE true;
        DELETE FROM outbox_wait WHERE true;
        DELETE FROM outbox_absent WHERE state = 'awaited';
        RETURN NULL;
    END IF;
    IF EXISTS (SELECT FROM outbox_wait) THEN
        DELETE FROM outbox_wait AS w USING deleted AS d WHERE (w.aggregate_id, w.message_id) = (d.aggregate_id, d.id);
    END IF;
    IF EXISTS (SELECT FROM outbox_replaced) THEN
        DELETE FROM outbox_replaced AS r WHERE r.message_id IN (SELECT d.id FROM deleted AS d);
    END IF;
    IF EXISTS (SELECT FROM outbox_failure) THEN
        DELETE FROM outbox_failure AS f WHERE f.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_failure_text) THEN
        DELETE FROM outbox_failure_text AS t WHERE t.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_call) THEN
        DELETE FROM outbox_call AS c WHERE c.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_repeat) THEN
        UPDATE outbox_repeat AS p SET body = NULL WHERE p.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_unhandled) THEN
        DELETE FROM outbox_unhandled AS u WHERE u.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    DELETE FROM outbox_cause AS c WHERE c.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    RETURN NULL;
END
$$;

-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_erase(ids bigint[], operator_name text, why text)
RETURNS SETOF bigint LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off AS $$
DECLARE
    given_id bigint;
    next_id bigint;
    audited_names text[];
    was record;
    audited_key text;
BEGIN
    FOREACH given_id IN ARRAY ids LOOP
        -- A move behind a late message gives a message a new id, and its older audit entries keep the former ones.
        next_id := coalesce((SELECT r.message_id FROM outbox_reordered AS r WHERE r.former_id = given_id), given_id);
        audited_names := next_id::text
            || ARRAY(SELECT r.former_id::text FROM outbox_reordered AS r WHERE r.message_id = next_id);

        SELECT o.aggregate_id, o.status, o.attempts INTO was
        FROM outbox AS o WHERE o.id = next_id FOR UPDATE;
        IF was.status <> 'done' THEN
            RAISE EXCEPTION 'message % is %: only a sent or skipped message can be erased',
                next_id, was.status USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
        UPDATE outbox AS o
        SET payload = 'null', headers = '{"outbox:body": "erased"}', last_error = NULL, cause_key = NULL
        WHERE o.id = next_id;
        DELETE FROM outbox_replaced AS r WHERE r.message_id = next_id;
        DELETE FROM outbox_failure AS f WHERE f.message_id = next_id;
        DELETE FROM outbox_failure_text AS t WHERE t.message_id = next_id;
        DELETE FROM outbox_call AS c WHERE c.message_id = next_id;
        WITH redacted AS (
            UPDATE outbox_audit AS a SET before = a.before - 'last_error'
            WHERE a.kind = 'message' AND a.name = ANY (audited_names) AND a.before ? 'last_error'
            RETURNING a.aggregate_id
        ), received AS (
            -- A digest would confirm a guess of the contents.
            UPDATE outbox_received AS r SET digest = NULL
            WHERE r.message_id = next_id AND r.digest IS NOT NULL
            RETURNING r.aggregate_id)
        SELECT max(r.aggregate_id) INTO audited_key
        FROM (TABLE redacted UNION ALL TABLE received) AS r;
        CONTINUE WHEN was.status IS NULL AND audited_key IS NULL;
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'erase', 'message', next_id::text,
                coalesce(was.aggregate_id, audited_key), why,
                jsonb_build_object('status', coalesce(was.status, 'purged'), 'attempts', was.attempts),
                jsonb_build_object('status', coalesce(was.status, 'purged')));
        RETURN NEXT given_id;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_erase IS
    'For `outbox erase`: removes the contents and error texts of done or purged messages';

-- The message stays one row, and everything that names its id moves with it. So its record still drops its
-- duplicates, its cause still recognizes replays (P11), and `outbox reconcile` of any version finds it. A new
-- table with a message's id needs a line here. Only the audit log keeps the former id.
--
-- The caller has locked the row and the aggregate's guard, and the aggregate has no row in outbox_wait.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_reorder_move(old_id bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    revision CONSTANT integer := (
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
    SET message_id = new_id, key_revision = CASE WHEN revision = 0 THEN r.key_revision END
    WHERE r.message_id = old_id;
    has_older_key := FOUND AND revision = 0;
    INSERT INTO outbox_reordered (former_id, message_id, key_revision)
    VALUES (old_id, new_id, CASE WHEN NOT has_older_key THEN revision END);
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
        outbox_split_error}';
    replaced CONSTANT name[] := '{
        outbox_delete_replaced, outbox_erase, outbox_record_failure, outbox_reorder_move}';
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

REVOKE ALL ON FUNCTION outbox_split_error FROM PUBLIC;
