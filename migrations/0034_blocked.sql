-- Blocked aggregates that are not dead, and the history of failures.
-- Neither scans nor rewrites a table.

-- 1. Failed attempts. A trigger writes them, so they commit with the result, whichever version of
-- the dispatcher wrote it. Producers and claims never fire it.
CREATE TABLE outbox_failure (
    message_id bigint NOT NULL,
    number bigint NOT NULL,
    failed_at timestamptz NOT NULL DEFAULT now(),
    is_open boolean NOT NULL DEFAULT false,
    error_code text,
    error text NOT NULL,
    CONSTRAINT outbox_failure_pkey PRIMARY KEY (message_id, number)
);
CREATE INDEX outbox_failure_open ON outbox_failure (message_id) WHERE is_open;
CREATE INDEX outbox_failure_age ON outbox_failure (failed_at);
COMMENT ON TABLE outbox_failure IS 'The first and the last 19 failed attempts of each message';
COMMENT ON COLUMN outbox_failure.is_open IS
    'In the first row: the message is being retried, and no operator has acted since it last failed';

CREATE FUNCTION outbox_record_failure() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off AS $$
DECLARE
    has_failed CONSTANT boolean :=
        OLD.status = 'processing' AND NEW.status IN ('pending', 'dead') AND NEW.last_error IS NOT NULL;
    is_retried CONSTANT boolean := has_failed AND NEW.status = 'pending';
    next_number bigint;
BEGIN
    -- The lock on the message serializes these writes.
    UPDATE outbox_failure AS f SET is_open = is_retried
    WHERE (f.message_id, f.number) = (NEW.id, 1) AND f.is_open <> is_retried;
    IF has_failed THEN
        next_number := 1 + coalesce(
            (SELECT f.number FROM outbox_failure AS f WHERE f.message_id = NEW.id
             ORDER BY f.number DESC LIMIT 1), 0);
        INSERT INTO outbox_failure (message_id, number, is_open, error_code, error)
        VALUES (NEW.id, next_number, is_retried AND next_number = 1, NEW.error_code,
                left(NEW.last_error, 500))
        ON CONFLICT DO NOTHING;
        IF next_number > 20 THEN
            DELETE FROM outbox_failure AS f WHERE (f.message_id, f.number) = (NEW.id, next_number - 19);
        END IF;
    END IF;
    RETURN NULL;
END
$$;

CREATE TRIGGER outbox_record_failure AFTER UPDATE OF last_error, done_at, died_at ON outbox
    FOR EACH ROW WHEN (OLD.last_error IS NOT NULL OR NEW.last_error IS NOT NULL)
    EXECUTE FUNCTION outbox_record_failure();

-- 2. Purges and erasure delete the history.
CREATE OR REPLACE FUNCTION outbox_delete_replaced() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM outbox_replaced WHERE true;
        DELETE FROM outbox_failure WHERE true;
        RETURN NULL;
    END IF;
    IF EXISTS (SELECT FROM outbox_replaced) THEN
        DELETE FROM outbox_replaced AS r WHERE r.message_id IN (SELECT d.id FROM deleted AS d);
    END IF;
    IF EXISTS (SELECT FROM outbox_failure) THEN
        DELETE FROM outbox_failure AS f WHERE f.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION outbox_erase(ids bigint[], operator_name text, why text)
RETURNS SETOF bigint LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off AS $$
DECLARE
    next_id bigint;
    was record;
    audited_key text;
BEGIN
    FOREACH next_id IN ARRAY ids LOOP
        SELECT o.aggregate_id, o.status, o.attempts INTO was
        FROM outbox AS o WHERE o.id = next_id FOR UPDATE;
        IF was.status <> 'done' THEN
            RAISE EXCEPTION 'message % is %: only a sent or skipped message can be erased',
                next_id, was.status USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
        UPDATE outbox AS o
        SET payload = 'null', headers = '{"outbox:body": "erased"}', last_error = NULL
        WHERE o.id = next_id;
        DELETE FROM outbox_replaced AS r WHERE r.message_id = next_id;
        DELETE FROM outbox_failure AS f WHERE f.message_id = next_id;
        WITH redacted AS (
            UPDATE outbox_audit AS a SET before = a.before - 'last_error'
            WHERE a.kind = 'message' AND a.name = next_id::text AND a.before ? 'last_error'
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
        RETURN NEXT next_id;
    END LOOP;
END
$$;

-- 3. With `"status": "pending"` among its changes, a repair accepts a pending message.
CREATE OR REPLACE FUNCTION outbox_repair(
    gate_id bigint, gate_version bigint, changes jsonb, operator_name text, why text,
    is_dry_run boolean, OUT repaired bigint[], OUT problem text)
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    gate outbox;
    was outbox;
    fixed outbox;
    result record;
    target text := changes ->> 'aggregate_id';
    expected_status CONSTANT text :=
        CASE changes ->> 'status' WHEN 'pending' THEN 'pending' ELSE 'dead' END;
    next_id bigint;
    entry bigint;
    time_error text;
BEGIN
    repaired := '{}';
    IF NOT is_dry_run THEN
        IF length(target) <= 128 THEN
            PERFORM outbox_guard_in_time(target);
        END IF;
        PERFORM FROM outbox AS o WHERE o.id = gate_id FOR UPDATE;
    END IF;
    SELECT * INTO gate FROM outbox AS o WHERE o.id = gate_id;
    IF (gate.status, gate.lease_version) IS DISTINCT FROM (expected_status, gate_version) THEN
        RETURN;
    END IF;
    result := outbox_repaired(gate, changes);
    target := nullif((result.stored).aggregate_id, gate.aggregate_id);
    IF target IS NOT NULL THEN
        -- Read before the check below, so that a message committed in between does not move.
        repaired := ARRAY(
            SELECT o.id FROM outbox AS o
            WHERE (o.aggregate_id, o.id) > (gate.aggregate_id, gate.id)
              AND (o.aggregate_id, o.id) <= (gate.aggregate_id, 9223372036854775807)
              AND o.status IN ('pending', 'processing', 'dead')
            ORDER BY o.aggregate_id, o.id);
        problem := outbox_move_refusal(gate, target);
    END IF;
    problem := coalesce(result.problem, problem);
    repaired := CASE WHEN problem IS NULL THEN gate_id || repaired ELSE '{}' END;
    IF is_dry_run THEN
        RETURN;
    END IF;

    FOREACH next_id IN ARRAY repaired LOOP
        SELECT * INTO was FROM outbox AS o WHERE o.id = next_id FOR UPDATE;
        CONTINUE WHEN NOT FOUND OR was.status = 'done';
        IF was.id <> gate_id THEN
            result := outbox_repaired(was, jsonb_build_object('aggregate_id', target));
            -- An infinite delay may mean "never", which needs its own decision.
            time_error := substring(was.last_error FROM 'InvalidTime: .*');
        END IF;
        IF result.problem IS NULL THEN
            fixed := result.stored;
            UPDATE outbox AS o
            SET aggregate_type = fixed.aggregate_type, aggregate_id = fixed.aggregate_id,
                event_type = fixed.event_type, payload = fixed.payload, headers = fixed.headers,
                ordered = fixed.ordered, parked = false, attempts = 0,
                -- A backoff ends, but not a producer's delay.
                available_at = CASE WHEN o.status = 'pending' AND o.last_error IS NOT NULL THEN now()
                                    ELSE greatest(o.available_at, now()) END,
                last_error = time_error,
                status = CASE WHEN time_error IS NULL THEN 'pending' ELSE o.status END,
                died_at = CASE WHEN time_error IS NOT NULL THEN o.died_at END
            WHERE o.id = was.id
            RETURNING * INTO fixed;
        ELSE
            UPDATE outbox AS o
            SET aggregate_id = target, parked = false,
                last_error = CASE WHEN o.headers ->> 'outbox:body' = 'invalid'
                                  THEN concat_ws('. ', 'InvalidContent: ' || result.problem, time_error)
                                  ELSE o.last_error END
            WHERE o.id = was.id
            RETURNING * INTO fixed;
        END IF;
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'replace', 'message', was.id::text, fixed.aggregate_id, why,
                jsonb_build_object(
                    'status', was.status, 'attempts', was.attempts, 'last_error', was.last_error,
                    'died_at', was.died_at, 'size_bytes', was.size_bytes,
                    'aggregate_type', was.aggregate_type, 'aggregate_id', was.aggregate_id,
                    'event_type', was.event_type),
                jsonb_build_object(
                    'status', fixed.status, 'attempts', fixed.attempts, 'size_bytes', fixed.size_bytes,
                    'aggregate_type', fixed.aggregate_type, 'aggregate_id', fixed.aggregate_id,
                    'event_type', fixed.event_type))
        RETURNING id INTO entry;
        IF was.id = gate_id AND coalesce(was.headers ->> 'outbox:body', 'text') = 'text' THEN
            INSERT INTO outbox_replaced (message_id, audit_id, payload, headers)
            VALUES (was.id, entry, was.payload, was.headers);
        END IF;
    END LOOP;
END
$$;

-- Ending a backoff is not audited as `retry`, which would give the message a new idempotency key.
ALTER TABLE outbox_audit
    DROP CONSTRAINT outbox_audit_action_known,
    DROP CONSTRAINT outbox_audit_reason_given,
    ADD CONSTRAINT outbox_audit_action_known CHECK (
        action IN ('retry', 'replace', 'skip', 'hold', 'unhold', 'recover', 'source', 'erase',
                   'resend', 'cancel', 'view', 'reapply', 'reschedule')) NOT VALID,
    ADD CONSTRAINT outbox_audit_reason_given CHECK (
        action IN ('retry', 'unhold', 'recover', 'view', 'reschedule') OR reason <> '') NOT VALID;

-- 4. For the console: its plots, the queues that holds can name, and scheduled reconciliations.
ALTER TABLE outbox_sample_history
    ADD COLUMN blocked_without_gate bigint NOT NULL DEFAULT 0,
    ADD COLUMN failures_per_second double precision NOT NULL DEFAULT 0;

ALTER TABLE outbox_destination ADD COLUMN labels jsonb;
COMMENT ON COLUMN outbox_destination.labels IS
    'Of a dispatcher: the destination of each aggregate type, as a hold names it';

CREATE TABLE outbox_reconciliation (
    consumer text COLLATE "C" NOT NULL,
    finished_at timestamptz NOT NULL DEFAULT now(),
    next_at timestamptz NOT NULL,
    compared bigint NOT NULL,
    differences bigint NOT NULL,
    CONSTRAINT outbox_reconciliation_pkey PRIMARY KEY (consumer)
);
COMMENT ON TABLE outbox_reconciliation IS 'The last result of `outbox reconcile --every` per consumer';

-- A function, since the role that reconciles may write no table. It keeps at most 100 results.
CREATE FUNCTION outbox_record_reconciliation(
    consumer_name text, every interval, compared_messages bigint, different_messages bigint)
RETURNS void LANGUAGE sql SECURITY DEFINER AS $$
    DELETE FROM outbox_reconciliation AS r WHERE r.next_at < now() - interval '7 days';
    INSERT INTO outbox_reconciliation (consumer, next_at, compared, differences)
    SELECT left(consumer_name, 300), now() + every, compared_messages, different_messages
    WHERE (SELECT count(*) FROM outbox_reconciliation AS r WHERE r.consumer <> left(consumer_name, 300)) < 100
    ON CONFLICT (consumer) DO UPDATE
    SET finished_at = now(), next_at = excluded.next_at, compared = excluded.compared,
        differences = excluded.differences;
$$;

-- 5. Ownership and privileges.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    name text;
BEGIN
    EXECUTE format('ALTER TABLE outbox_failure OWNER TO %s', owner);
    EXECUTE format('ALTER TABLE outbox_reconciliation OWNER TO %s', owner);
    FOREACH name IN ARRAY ARRAY['outbox_record_failure', 'outbox_record_reconciliation'] LOOP
        EXECUTE format('ALTER FUNCTION %I OWNER TO %s', name, owner);
        EXECUTE format('REVOKE ALL ON FUNCTION %I FROM PUBLIC', name);
    END LOOP;
    FOREACH name IN ARRAY ARRAY['outbox_record_failure', 'outbox_record_reconciliation',
                                'outbox_delete_replaced', 'outbox_erase', 'outbox_repair'] LOOP
        EXECUTE format('ALTER FUNCTION %I SET search_path = %s, pg_temp', name, schema);
    END LOOP;
    -- Whoever may read errors may read their history.
    FOR name IN
        SELECT DISTINCT g.grantee::regrole::text
        FROM pg_class AS c
        JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attname = 'last_error'
        CROSS JOIN aclexplode(c.relacl || a.attacl) AS g
        WHERE c.oid = 'outbox'::regclass AND g.privilege_type = 'SELECT'
          AND g.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT SELECT ON outbox_failure, outbox_reconciliation TO %s', name);
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_record_reconciliation TO %s', name);
    END LOOP;
END
$$;
