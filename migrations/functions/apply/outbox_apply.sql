-- This function locks the message's aggregate and records the message (P10). It also makes the message
-- the cause of what the transaction enqueues from then on (P11).
--
-- outbox_apply_group repeats the usual case, so a new rule here must make its messages unusual there.
--
-- Execute: handler
CREATE OR REPLACE FUNCTION outbox_apply(idempotency_key text) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
SET lock_timeout = '500ms' AS $$
DECLARE
    key CONSTANT text COLLATE "C" := idempotency_key;
    own_source CONSTANT text COLLATE "C" :=
        coalesce((SELECT i.source FROM outbox_identity AS i), outbox_apply_lost_source(key));
    suffix CONSTANT text COLLATE "C" := substr(key, length(own_source) + 2);
    wanted bigint;
    key_revision integer;
    moved_to bigint;
    aggregate text COLLATE "C";
    lock_key bigint;
    last_applied bigint;
    is_next boolean;
    predecessor bigint;
    message record;
    first_identity jsonb;
    applied record;
    is_earlier_statement boolean;
    callers text;
    -- An assignment costs less than PERFORM.
    setting text;
    required_types text[];
BEGIN
    -- A pattern with counted repetitions would take a tenth of this function's time.
    IF (starts_with(key, own_source || '-') AND suffix ~ '^[0-9]+(?:-r[0-9]+)?$'
        AND length(split_part(suffix, '-r', 1)) <= 18 AND length(split_part(suffix, '-r', 2)) <= 9) IS NOT TRUE
    THEN
        PERFORM outbox_apply_reject_key(key, own_source);
    END IF;
    wanted := split_part(suffix, '-r', 1);
    key_revision := '0' || split_part(suffix, '-r', 2);

    SELECT o.aggregate_id,
           (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = o.aggregate_id)
    INTO aggregate, last_applied FROM outbox AS o WHERE o.id = wanted;
    IF NOT FOUND THEN
        moved_to := outbox_apply_moved(wanted, key_revision);
        IF moved_to IS NOT NULL THEN
            -- The kept key stands for the first revision under the new id.
            wanted := moved_to;
            key_revision := 0;
            SELECT o.aggregate_id,
                   (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = o.aggregate_id)
            INTO aggregate, last_applied FROM outbox AS o WHERE o.id = wanted;
        END IF;
    END IF;
    lock_key := outbox_apply_lock(aggregate);
    IF NOT pg_try_advisory_xact_lock(lock_key) THEN
        PERFORM outbox_apply_wait(wanted, lock_key);
    END IF;
    -- If another handler has committed since a REPEATABLE READ snapshot, this is a serialization
    -- failure.
    INSERT INTO outbox_applied_last AS l (aggregate_id, message_id)
    SELECT aggregate, wanted WHERE aggregate IS NOT NULL
    ON CONFLICT (aggregate_id) DO UPDATE SET message_id = excluded.message_id
    WHERE l.message_id < excluded.message_id;
    is_next := FOUND;

    SELECT o.aggregate_id, o.aggregate_type, o.skip_reason, o.headers ->> 'outbox-cause' AS cause_header,
           o.headers ->> 'outbox:source' AS source, o.headers ->> 'outbox:id' AS producer_id,
           CASE o.status WHEN 'processing' THEN o.lease_version ELSE 0 END AS lease_version,
           CASE WHEN o.key_id IS NULL THEN o.revision ELSE 0 END AS revision, o.reapplications,
           EXISTS (SELECT FROM outbox_call AS c WHERE c.message_id = wanted) AS has_call
    INTO message FROM outbox AS o WHERE o.id = wanted;
    IF NOT FOUND THEN
        PERFORM outbox_apply_reject(wanted, 'is unknown or was purged: roll back, and check that the '
            'handler uses the database of the inbox');
    ELSIF message.skip_reason IS NOT NULL THEN
        PERFORM outbox_apply_reject(wanted, 'was skipped by an operator: roll back');
    ELSIF message.revision <> key_revision THEN
        PERFORM outbox_apply_reject(wanted, 'was retried or replaced by an operator, so this request is '
            'stale: roll back');
    END IF;

    -- Only a received message has a source. Any other is in an outbox.
    IF message.source IS NULL THEN
        required_types := outbox_required_types();
        IF message.aggregate_type = ANY (required_types) THEN
            message.source := own_source;
            message.producer_id := wanted;
            first_identity := outbox_own_identity(wanted, message.cause_header);
            is_next := is_next OR outbox_apply_admits_late(wanted);
        END IF;
    ELSE
        SELECT jsonb_build_array(c.sender, c.key, c.place) INTO first_identity
        FROM outbox_received_cause AS c WHERE c.message_id = wanted AND c.original_id IS NULL;
    END IF;

    -- In the usual case, the message is later than all that its aggregate has applied.
    IF is_next THEN
        -- In an outbox, a predecessor that goes elsewhere has no record.
        SELECT p.id INTO predecessor FROM outbox AS p
        WHERE (p.aggregate_id, p.id) > (message.aggregate_id, coalesce(last_applied, 0))
          AND (p.aggregate_id, p.id) < (message.aggregate_id, wanted)
          AND p.status IN ('pending', 'processing', 'dead')
          AND (required_types <> '{}' AND p.aggregate_type <> ALL (required_types)) IS NOT TRUE
        ORDER BY p.aggregate_id DESC, p.id DESC LIMIT 1;
        IF FOUND THEN
            -- A request with a kept key may be from before the move, and must not pass the late message.
            IF required_types <> '{}' OR moved_to IS NOT NULL OR outbox_requires_apply() THEN
                PERFORM outbox_apply_check_predecessor(wanted, predecessor);
            END IF;
        END IF;
        IF message.has_call THEN
            PERFORM outbox_apply_call(wanted, message.lease_version);
        END IF;
        INSERT INTO outbox_applied (message_id, revision, aggregate_id, lease_version, transaction_id)
        VALUES (wanted, key_revision, message.aggregate_id, message.lease_version,
                pg_current_xact_id());
        -- The dispatcher trusts the response, so a crash must not undo the commit.
        IF current_setting('synchronous_commit') = 'off' THEN
            PERFORM set_config('synchronous_commit', 'on', true);
        END IF;
        setting := set_config('outbox.cause', outbox_apply_cause(
            message.source, message.producer_id, first_identity, message.reapplications), true);
        RETURN true;
    END IF;

    SELECT a.revision, a.transaction_id, a.applied_at INTO applied
    FROM outbox_applied AS a WHERE a.message_id = wanted;
    IF applied.transaction_id = pg_current_xact_id_if_assigned() THEN
        -- A statement calls this once for each row, and again after it has waited for a row. Only
        -- this function has that statement's snapshot, so the next line cannot move into another.
        is_earlier_statement := outbox_statement_sees_record(wanted);
        GET DIAGNOSTICS callers = PG_CONTEXT;
        IF is_earlier_statement AND applied.applied_at >= statement_timestamp()
            AND strpos(callers, E'\n') > 0
        THEN
            PERFORM outbox_apply_check_wrapper(wanted, callers);
        END IF;
        RETURN NOT is_earlier_statement;
    END IF;
    RETURN outbox_apply_duplicate(wanted, applied.revision, ARRAY(
        SELECT a.action FROM outbox_audit AS a
        WHERE message.revision > 0 AND a.kind = 'message' AND a.name = wanted::text AND a.action IN ('retry', 'replace')
        -- Plain `a.id` could select a scan of the primary key.
        ORDER BY a.id + 0));
END
$$;

COMMENT ON FUNCTION outbox_apply IS
    'Call it first in the transaction of a handler. True: apply the message. False: applied before';
