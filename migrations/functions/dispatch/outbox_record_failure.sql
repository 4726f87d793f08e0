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
