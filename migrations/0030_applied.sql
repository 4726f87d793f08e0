-- A handler's response and its record decide together. See docs/operations/applying.md.
-- Reads the gates, and rewrites no table.

-- 1. Who wrote a record, and the responses that a record can contradict.
ALTER TABLE outbox_applied ADD COLUMN lease_version bigint, ADD COLUMN transaction_id xid8;
COMMENT ON COLUMN outbox_applied.lease_version IS
    'The lease of the request in flight; 0 if there was none. NULL before schema 30';
COMMENT ON COLUMN outbox_applied.transaction_id IS 'The handler''s transaction';

CREATE TABLE outbox_response (
    message_id    bigint NOT NULL,
    kind          text COLLATE "C" NOT NULL CONSTRAINT outbox_response_kind_known
                  CHECK (kind IN ('success', 'refusal', 'timeout')),
    lease_version bigint NOT NULL DEFAULT 0,
    PRIMARY KEY (message_id, kind, lease_version)
);
COMMENT ON TABLE outbox_response IS
    'Successes without a record, refusals that may have one, and requests that may still be running';
COMMENT ON COLUMN outbox_response.lease_version IS
    'The lease of a refused request, or -1 if its record has none; otherwise 0';

ALTER TABLE outbox_sample
    ADD COLUMN compared_at timestamptz NOT NULL DEFAULT '-infinity',
    ADD COLUMN compared_id bigint NOT NULL DEFAULT 0;
COMMENT ON COLUMN outbox_sample.compared_at IS
    'With compared_id: up to this done_at, each message without its record is in outbox_response';

ALTER TABLE outbox_audit
    DROP CONSTRAINT outbox_audit_action_known,
    ADD CONSTRAINT outbox_audit_action_known CHECK (
        action IN ('retry', 'replace', 'skip', 'hold', 'unhold', 'recover', 'source', 'erase',
                   'resend', 'cancel', 'view', 'reapply')) NOT VALID;

-- 2. Was it applied? Every command, and every function below, asks this one.
CREATE FUNCTION outbox_effects(ids bigint[])
RETURNS TABLE (message_id bigint, effect text, applied_at timestamptz)
LANGUAGE plpgsql STABLE SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    m record;
    recorded_under bigint;
BEGIN
    FOREACH message_id IN ARRAY coalesce(ids, '{}') LOOP
        SELECT o.status, o.skip_reason, o.lease_version, o.last_error INTO m
        FROM outbox AS o WHERE o.id = outbox_effects.message_id;
        SELECT a.applied_at, coalesce(a.lease_version, -1) INTO applied_at, recorded_under
        FROM outbox_applied AS a WHERE a.message_id = outbox_effects.message_id;

        IF m.skip_reason IS NOT NULL THEN
            effect := 'resolved';
        ELSIF m.status IS NULL THEN
            effect := CASE WHEN applied_at IS NULL THEN 'purged' ELSE 'applied' END;
        ELSIF applied_at IS NOT NULL THEN
            -- Dispatchers up to 0.3.0 note no refusal, but their gates quote it.
            effect := CASE
                WHEN m.status = 'dead' AND recorded_under IN (m.lease_version, -1)
                     AND m.last_error LIKE '%; response: %'
                     AND m.last_error !~ '^retries exhausted[^;]*HTTP (408|50[234]|52)' THEN 'refused'
                WHEN EXISTS (SELECT FROM outbox_response AS s
                             WHERE (s.message_id, s.kind, s.lease_version)
                                 = (outbox_effects.message_id, 'refusal', recorded_under)) THEN 'refused'
                ELSE 'applied' END;
        ELSIF m.status <> 'done' THEN
            effect := CASE
                WHEN EXISTS (SELECT FROM outbox_response AS s
                             WHERE (s.message_id, s.kind) = (outbox_effects.message_id, 'success'))
                THEN 'unapplied' ELSE 'waiting' END;
        ELSE
            -- Handlers that never call outbox_apply contradict nothing.
            effect := CASE WHEN (SELECT max(a.message_id) FROM outbox_applied AS a) IS NULL
                           THEN 'unverified' ELSE 'unapplied' END;
        END IF;

        IF effect IN ('unapplied', 'refused') AND m.status = 'done' THEN
            -- An erased message has no digest.
            IF NOT EXISTS (SELECT FROM outbox_received AS r
                           WHERE r.message_id = outbox_effects.message_id AND r.digest IS NOT NULL)
                OR EXISTS (SELECT FROM outbox_resend_item AS i
                           WHERE i.message_id = outbox_effects.message_id AND i.copy_id IS NOT NULL)
            THEN
                effect := 'resolved';
            END IF;
        END IF;
        RETURN NEXT;
    END LOOP;
END
$$;
COMMENT ON FUNCTION outbox_effects IS
    'For each message of an inbox: applied, waiting, unapplied, refused, unverified, resolved or purged';

CREATE OR REPLACE FUNCTION outbox_unapplied(ids bigint[]) RETURNS bigint[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF (SELECT max(a.message_id) FROM outbox_applied AS a) IS NULL THEN
        RETURN NULL;
    END IF;
    RETURN ARRAY(
        SELECT e.message_id
        -- Nearly all have a record and no response. Leaving them out here is several times faster.
        FROM outbox_effects(ARRAY(
            SELECT m.id FROM unnest(ids) AS m (id)
            WHERE (SELECT a.message_id FROM outbox_applied AS a WHERE a.message_id = m.id) IS NULL
               OR (SELECT s.kind FROM outbox_response AS s WHERE s.message_id = m.id LIMIT 1) IS NOT NULL
        )) AS e
        WHERE e.effect IN ('unapplied', 'refused')
          AND (SELECT o.status FROM outbox AS o WHERE o.id = e.message_id) = 'done');
END
$$;
COMMENT ON FUNCTION outbox_unapplied IS
    'Those of the ids that are done, although response and record disagree. NULL if no handler records';

-- 3. `outbox migrate --inbox --require-apply` adds the trigger outbox_require_apply. Unlike a row, it
-- survives a schema-only dump, and it also binds older dispatchers.
CREATE FUNCTION outbox_requires_apply() RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT EXISTS (SELECT FROM pg_trigger AS t
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_require_apply')
$$;
COMMENT ON FUNCTION outbox_requires_apply IS 'Whether a message is done only with its record';

CREATE FUNCTION outbox_require_apply() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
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
    NEW.done_at := NULL;
    NEW.queue := NULL;
    RETURN NEW;
END
$$;
COMMENT ON FUNCTION outbox_require_apply IS 'The function of the trigger outbox_require_apply';

-- 4. Applying.
CREATE FUNCTION outbox_apply_lock(aggregate_id text) RETURNS bigint LANGUAGE sql STABLE AS $$
    SELECT hashtextextended(aggregate_id, 'outbox'::regclass::oid::bigint)
$$;
COMMENT ON FUNCTION outbox_apply_lock IS
    'The advisory lock of an aggregate''s handlers. Unlike a row lock, pg_locks shows its holder';

-- It reads a table, and is declared IMMUTABLE on purpose: PL/pgSQL takes no new snapshot for an
-- immutable expression. So this sees what the statement that called outbox_apply sees, which excludes
-- that statement's own writes. Nothing else tells the statements of one query string apart.
CREATE FUNCTION outbox_statement_sees_record(wanted bigint) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = wanted);
END
$$;
COMMENT ON FUNCTION outbox_statement_sees_record IS 'Internal: only for outbox_apply';

CREATE OR REPLACE FUNCTION outbox_apply(idempotency_key text) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
SET lock_timeout = '500ms' AS $$
DECLARE
    key CONSTANT text COLLATE "C" := idempotency_key;
    own_source CONSTANT text COLLATE "C" :=
        coalesce((SELECT i.source FROM outbox_identity AS i WHERE i.one), outbox_location());
    suffix CONSTANT text COLLATE "C" := substr(key, length(own_source) + 2);
    wanted bigint;
    key_revision integer;
    lock_key bigint;
    last_applied bigint;
    is_next boolean;
    message record;
    applied record;
    is_earlier_statement boolean;
    problem text;
BEGIN
    IF (starts_with(key, own_source || '-') AND suffix ~ '^[0-9]{1,18}(?:-r[0-9]{1,9})?$') IS NOT TRUE
    THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = CASE
            WHEN key ~ '.-[0-9]{1,18}(?:-r[0-9]{1,9})?$'
            THEN format('the idempotency key is not from source %s: call outbox_apply in the schema '
                        'of the inbox that sent the request', own_source)
            ELSE 'the idempotency key is missing or malformed: pass the idempotencykey of the event '
                 'unchanged' END;
    END IF;
    wanted := split_part(suffix, '-r', 1);
    key_revision := '0' || split_part(suffix, '-r', 2);

    SELECT outbox_apply_lock(o.aggregate_id),
           (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = o.aggregate_id)
    INTO lock_key, last_applied FROM outbox AS o WHERE o.id = wanted;
    IF NOT pg_try_advisory_xact_lock(lock_key) THEN
        -- Briefly: each waiting request occupies one of the handler's connections.
        BEGIN
            PERFORM pg_advisory_xact_lock(lock_key);
        EXCEPTION WHEN lock_not_available THEN
            RAISE EXCEPTION 'message % waits for an earlier request of its aggregate, whose '
                'transaction is still open: roll back; `outbox status` names its session', wanted
                USING ERRCODE = 'lock_not_available';
        END;
    END IF;
    -- If another handler has committed since a REPEATABLE READ snapshot, this is a serialization
    -- failure.
    INSERT INTO outbox_applied_last AS l (aggregate_id, message_id)
    SELECT o.aggregate_id, o.id FROM outbox AS o WHERE o.id = wanted
    ON CONFLICT (aggregate_id) DO UPDATE SET message_id = excluded.message_id
    WHERE l.message_id < excluded.message_id;
    is_next := FOUND;

    SELECT o.aggregate_id, o.skip_reason,
           CASE o.status WHEN 'processing' THEN o.lease_version ELSE 0 END AS lease_version,
           ARRAY(SELECT a.action FROM outbox_audit AS a
                 WHERE a.kind = 'message' AND a.name = wanted::text
                   AND a.action IN ('retry', 'replace')
                 -- Plain `a.id` could select a scan of the primary key.
                 ORDER BY a.id + 0) AS actions,
           (SELECT p.id FROM outbox AS p
            WHERE (p.aggregate_id, p.id) > (o.aggregate_id, coalesce(last_applied, 0))
              AND (p.aggregate_id, p.id) < (o.aggregate_id, o.id)
              AND p.status IN ('pending', 'processing', 'dead')
            ORDER BY p.aggregate_id DESC, p.id DESC LIMIT 1) AS predecessor
    INTO message FROM outbox AS o WHERE o.id = wanted;
    IF NOT FOUND THEN
        problem := 'is unknown or was purged: roll back, and check that the handler uses the '
                   'database of the inbox';
    ELSIF message.skip_reason IS NOT NULL THEN
        problem := 'was skipped by an operator: roll back';
    ELSIF cardinality(message.actions) <> key_revision THEN
        problem := 'was retried or replaced by an operator, so this request is stale: roll back';
    ELSIF is_next THEN
        IF message.predecessor IS NOT NULL THEN
            IF outbox_requires_apply()
                AND (SELECT e.effect FROM outbox_effects(ARRAY[message.predecessor]) AS e) <> 'applied'
            THEN
                problem := format('is behind message %s, which is not applied: roll back',
                                  message.predecessor);
            END IF;
        END IF;
        IF problem IS NULL THEN
            INSERT INTO outbox_applied (message_id, revision, aggregate_id, lease_version, transaction_id)
            VALUES (wanted, key_revision, message.aggregate_id, message.lease_version,
                    pg_current_xact_id());
            -- The dispatcher trusts the response, so a crash must not undo the commit.
            IF current_setting('synchronous_commit') = 'off' THEN
                PERFORM set_config('synchronous_commit', 'on', true);
            END IF;
            RETURN true;
        END IF;
    ELSE
        SELECT a.revision, a.transaction_id INTO applied
        FROM outbox_applied AS a WHERE a.message_id = wanted;
        IF NOT FOUND THEN
            problem := 'was not applied, but a later message of its aggregate was: roll back, and '
                       'run `outbox verify` on this schema';
        ELSIF applied.transaction_id = pg_current_xact_id_if_assigned() THEN
            -- A statement calls this once for each row, and again after it has waited for a row.
            is_earlier_statement := outbox_statement_sees_record(wanted);
            RETURN NOT is_earlier_statement;
        ELSIF 'replace' = ANY (message.actions[applied.revision + 1:]) THEN
            problem := 'was applied before an operator replaced it, so the new contents cannot be '
                       'applied: roll back, and skip it';
        ELSIF (key_revision > applied.revision OR outbox_requires_apply())
            AND (SELECT e.effect FROM outbox_effects(ARRAY[wanted]) AS e) = 'refused'
        THEN
            problem := 'was recorded by a request that then failed, so its effect may be missing: '
                       'roll back, and see `outbox status`';
        ELSE
            RETURN false;
        END IF;
    END IF;
    RAISE EXCEPTION 'message % %', wanted, problem USING ERRCODE = 'object_not_in_prerequisite_state';
END
$$;

-- 5. The dispatcher's side.
CREATE FUNCTION outbox_compare(ids bigint[], lease_versions bigint[], responses text[]) RETURNS text[]
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    m record;
    recorded_under bigint;
    undecided bigint[];
BEGIN
    FOR i IN 1 .. cardinality(ids) LOOP
        CONTINUE WHEN responses[i] = 'success';
        IF responses[i] IN ('unrecorded', 'timeout') THEN
            INSERT INTO outbox_response (message_id, kind)
            VALUES (ids[i], replace(responses[i], 'unrecorded', 'success')) ON CONFLICT DO NOTHING;
            CONTINUE;
        END IF;
        -- The lock first: if no handler has it, the record that is read next is final.
        SELECT NOT pg_try_advisory_xact_lock_shared(outbox_apply_lock(o.aggregate_id)) AS is_open,
               o.lease_expired_at IS NOT NULL OR EXISTS (
                   SELECT FROM outbox_response AS s WHERE (s.message_id, s.kind) = (o.id, 'timeout')
               ) AS has_earlier_request
        INTO m FROM outbox AS o WHERE o.id = ids[i];
        SELECT coalesce(a.lease_version, 0) INTO recorded_under
        FROM outbox_applied AS a WHERE a.message_id = ids[i];
        -- An unanswered request may still be running. It explains a 409, a 429 and a lock timeout.
        CONTINUE WHEN m.has_earlier_request AND (responses[i] = 'conflict' OR recorded_under IS NULL);
        IF coalesce(recorded_under = lease_versions[i], m.is_open) THEN
            INSERT INTO outbox_response (message_id, kind, lease_version)
            VALUES (ids[i], 'refusal', lease_versions[i]) ON CONFLICT DO NOTHING;
            IF recorded_under IS NULL THEN
                undecided := undecided || ids[i];
            END IF;
        END IF;
    END LOOP;
    RETURN ARRAY(
        SELECT CASE WHEN e.message_id = ANY (undecided) AND e.applied_at IS NULL THEN NULL
                    ELSE e.effect END
        FROM outbox_effects(ids) AS e);
END
$$;
COMMENT ON FUNCTION outbox_compare IS
    'For dispatchers: notes responses, and returns their effects; NULL while a refusal may yet commit';

CREATE FUNCTION outbox_refused_gates() RETURNS TABLE (message_id bigint, lease_version bigint)
LANGUAGE sql STABLE AS $$
    SELECT e.message_id,
           (SELECT coalesce(a.lease_version, -1) FROM outbox_applied AS a WHERE a.message_id = e.message_id)
    FROM outbox_effects(ARRAY(
        SELECT g.id FROM (SELECT o.id FROM outbox AS o WHERE o.status = 'dead' ORDER BY o.id LIMIT 10000) AS g
        WHERE (SELECT a.message_id FROM outbox_applied AS a WHERE a.message_id = g.id) IS NOT NULL)) AS e
    WHERE e.effect = 'refused'
$$;
COMMENT ON FUNCTION outbox_refused_gates IS
    'Among the first 10,000 gates. Once noted, the retry of an older program cannot finish them';

INSERT INTO outbox_response (message_id, kind, lease_version)
SELECT g.message_id, 'refusal', g.lease_version FROM outbox_refused_gates() AS g;

CREATE FUNCTION outbox_compare_done(batch_size bigint) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    reached record;
    ids bigint[];
    unapplied bigint[];
BEGIN
    SELECT s.compared_at AS done_at, s.compared_id AS id INTO reached
    FROM outbox_sample AS s FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN true;
    END IF;
    -- A finalize commits within its query timeout, so none can appear behind this position.
    ids := ARRAY(SELECT o.id FROM outbox AS o
                 WHERE o.status = 'done' AND (o.done_at, o.id) > (reached.done_at, reached.id)
                   AND o.done_at < now() - interval '15 seconds'
                 ORDER BY o.done_at, o.id LIMIT batch_size);
    unapplied := outbox_unapplied(ids);
    IF unapplied IS NOT NULL AND ids <> '{}' THEN
        INSERT INTO outbox_response (message_id, kind)
        SELECT unnest(unapplied), 'success' ON CONFLICT DO NOTHING;
        UPDATE outbox_sample SET compared_at = o.done_at, compared_id = o.id
        FROM outbox AS o
        WHERE o.id = ids[cardinality(ids)] AND o.done_at < now() - interval '15 seconds';
        IF FOUND AND cardinality(ids) = batch_size THEN
            RETURN false;
        END IF;
    END IF;

    INSERT INTO outbox_response (message_id, kind, lease_version)
    SELECT g.message_id, 'refusal', g.lease_version FROM outbox_refused_gates() AS g
    ON CONFLICT DO NOTHING;
    DELETE FROM outbox_response
    WHERE ctid = ANY (ARRAY(
        SELECT own.ctid
        FROM outbox_effects(ARRAY(SELECT DISTINCT s.message_id FROM outbox_response AS s
                                  ORDER BY 1 DESC LIMIT batch_size)) AS e
        CROSS JOIN LATERAL (
            SELECT s.ctid FROM outbox_response AS s
            WHERE s.message_id = e.message_id
              AND (e.effect IN ('applied', 'resolved', 'purged')
                   OR e.effect = 'unverified' AND s.kind <> 'success')
            FOR UPDATE SKIP LOCKED) AS own));
    RETURN true;
END
$$;
COMMENT ON FUNCTION outbox_compare_done IS
    'For dispatchers: notes done messages without a record, and forgets settled ones. True at the end';

-- 6. The operator's side.
CREATE FUNCTION outbox_apply_again(ids bigint[], lease_versions bigint[], operator_name text, why text)
RETURNS SETOF bigint LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
    seen record;
    m record;
    effect text;
    copy_id bigint;
BEGIN
    FOR seen IN SELECT * FROM unnest(ids, lease_versions) AS s (id, lease_version) ORDER BY s.id LOOP
        SELECT o.aggregate_id, o.status, o.attempts, o.lease_version INTO m
        FROM outbox AS o WHERE o.id = seen.id FOR UPDATE;
        CONTINUE WHEN m.lease_version IS DISTINCT FROM seen.lease_version;
        effect := (SELECT e.effect FROM outbox_effects(ARRAY[seen.id]) AS e);
        copy_id := NULL;
        IF m.status IN ('pending', 'dead') AND effect = 'refused' THEN
            UPDATE outbox_applied_last AS l SET message_id = seen.id - 1
            WHERE l.aggregate_id = m.aggregate_id AND l.message_id = seen.id;
            DELETE FROM outbox_applied AS a WHERE a.message_id = seen.id;
            DELETE FROM outbox_response AS s WHERE s.message_id = seen.id;
        ELSIF m.status = 'done' AND effect IN ('refused', 'unapplied') THEN
            -- A done message is never reopened, since later ones may have passed it. This waits for
            -- a receiver, to which outbox_resend_copy would yield.
            INSERT INTO outbox_guard (aggregate_id) VALUES (m.aggregate_id)
            ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
            copy_id := (SELECT c.copy_id FROM outbox_resend_copy(seen.id, ARRAY[seen.id]) AS c);
            IF copy_id IS NULL THEN
                RAISE EXCEPTION 'message % is too large to be copied: apply it manually, then skip it',
                    seen.id USING ERRCODE = 'program_limit_exceeded';
            END IF;
            UPDATE outbox AS o SET skip_reason = format('applied again as message %s', copy_id)
            WHERE o.id = seen.id;
            RETURN NEXT copy_id;
        ELSE
            CONTINUE;
        END IF;
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'reapply', 'message', seen.id::text, m.aggregate_id, why,
                jsonb_build_object('status', m.status, 'attempts', m.attempts, 'effect', effect),
                jsonb_strip_nulls(jsonb_build_object('status', m.status, 'copy_id', copy_id)));
    END LOOP;
END
$$;
COMMENT ON FUNCTION outbox_apply_again IS
    'For --apply-again: deletes the record of a refused gate, or copies a done message and returns the id';

-- 7. Ownership and privileges.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    name text;
    privilege text;
BEGIN
    EXECUTE format('ALTER TABLE outbox_response OWNER TO %s', owner);
    FOREACH name IN ARRAY ARRAY['outbox_effects', 'outbox_requires_apply', 'outbox_require_apply',
                                'outbox_apply_lock', 'outbox_statement_sees_record', 'outbox_compare',
                                'outbox_refused_gates', 'outbox_compare_done', 'outbox_apply_again'] LOOP
        EXECUTE format('ALTER FUNCTION %I OWNER TO %s', name, owner);
        EXECUTE format('REVOKE ALL ON FUNCTION %I FROM PUBLIC', name);
    END LOOP;
    FOREACH name IN ARRAY ARRAY['outbox_effects', 'outbox_unapplied', 'outbox_require_apply',
                                'outbox_apply', 'outbox_compare', 'outbox_compare_done',
                                'outbox_apply_again'] LOOP
        EXECUTE format('ALTER FUNCTION %I SET search_path = %s, pg_temp', name, schema);
    END LOOP;
    FOR privilege, name IN
        SELECT rule.gets, g.grantee::regrole::text
        FROM (VALUES
            ('SELECT', 'last_error', 'SELECT ON outbox_response'),
            ('SELECT', 'last_error', 'EXECUTE ON FUNCTION outbox_effects, outbox_requires_apply, '
                                     'outbox_apply_lock, outbox_refused_gates'),
            ('UPDATE', 'lease_until', 'EXECUTE ON FUNCTION outbox_compare, outbox_compare_done'),
            ('UPDATE', 'skip_reason', 'EXECUTE ON FUNCTION outbox_apply_again')
        ) AS rule (has, on_column, gets)
        JOIN pg_class AS c ON c.oid = 'outbox'::regclass
        JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attname = rule.on_column
        CROSS JOIN aclexplode(c.relacl || a.attacl) AS g
        WHERE g.privilege_type = rule.has AND g.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT %s TO %s', privilege, name);
    END LOOP;
END
$$;
