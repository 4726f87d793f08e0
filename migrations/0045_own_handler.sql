-- Lets an outbox require outbox_apply for the aggregate types that its own service handles. It changes
-- only functions.

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- This function locks the message's aggregate and records the message (P10). It also makes the message
-- the cause of what the transaction enqueues from then on (P11).
--
-- Execute: handler
CREATE OR REPLACE FUNCTION outbox_apply(idempotency_key text) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
SET lock_timeout = '500ms' AS $$
DECLARE
    key CONSTANT text COLLATE "C" := idempotency_key;
    own_source CONSTANT text COLLATE "C" :=
        coalesce((SELECT i.source FROM outbox_identity AS i WHERE i.one), outbox_apply_lost_source(key));
    suffix CONSTANT text COLLATE "C" := substr(key, length(own_source) + 2);
    wanted bigint;
    key_revision integer;
    aggregate text COLLATE "C";
    lock_key bigint;
    last_applied bigint;
    is_next boolean;
    message record;
    actions text[] := '{}';
    revisions text[];
    first_identity jsonb;
    applied record;
    is_earlier_statement boolean;
    callers text;
    -- An assignment costs less than PERFORM.
    setting text;
    required_types text[];
BEGIN
    IF (starts_with(key, own_source || '-') AND suffix ~ '^[0-9]{1,18}(?:-r[0-9]{1,9})?$') IS NOT TRUE
    THEN
        PERFORM outbox_apply_reject_key(key, own_source);
    END IF;
    wanted := split_part(suffix, '-r', 1);
    key_revision := '0' || split_part(suffix, '-r', 2);

    SELECT o.aggregate_id,
           (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = o.aggregate_id)
    INTO aggregate, last_applied FROM outbox AS o WHERE o.id = wanted;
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
           EXISTS (SELECT FROM outbox_audit AS a
                   WHERE a.kind = 'message' AND a.name = wanted::text) AS is_audited,
           (SELECT p.id FROM outbox AS p
            WHERE (p.aggregate_id, p.id) > (o.aggregate_id, coalesce(last_applied, 0))
              AND (p.aggregate_id, p.id) < (o.aggregate_id, o.id)
              AND p.status IN ('pending', 'processing', 'dead')
            ORDER BY p.aggregate_id DESC, p.id DESC LIMIT 1) AS predecessor
    INTO message FROM outbox AS o WHERE o.id = wanted;
    IF NOT FOUND THEN
        PERFORM outbox_apply_reject(wanted, 'is unknown or was purged: roll back, and check that the '
            'handler uses the database of the inbox');
    ELSIF message.is_audited THEN
        actions := ARRAY(SELECT a.action FROM outbox_audit AS a
                         WHERE a.kind = 'message' AND a.name = wanted::text
                           AND a.action IN ('retry', 'replace', 'reapply')
                         -- Plain `a.id` could select a scan of the primary key.
                         ORDER BY a.id + 0);
    END IF;
    revisions := array_remove(actions, 'reapply');
    IF message.skip_reason IS NOT NULL THEN
        PERFORM outbox_apply_reject(wanted, 'was skipped by an operator: roll back');
    ELSIF cardinality(revisions) <> key_revision THEN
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
        IF message.predecessor IS NOT NULL AND required_types <> '{}' THEN
            -- A predecessor that goes elsewhere has no record.
            PERFORM outbox_apply_check_predecessor(wanted, nearest.id)
            FROM (SELECT p.id FROM outbox AS p
                  WHERE (p.aggregate_id, p.id) > (message.aggregate_id, coalesce(last_applied, 0))
                    AND (p.aggregate_id, p.id) < (message.aggregate_id, wanted)
                    AND p.status IN ('pending', 'processing', 'dead')
                    AND p.aggregate_type = ANY (required_types)
                  ORDER BY p.aggregate_id DESC, p.id DESC LIMIT 1) AS nearest;
        ELSIF message.predecessor IS NOT NULL THEN
            IF outbox_requires_apply() THEN
                PERFORM outbox_apply_check_predecessor(wanted, message.predecessor);
            END IF;
        END IF;
        INSERT INTO outbox_applied (message_id, revision, aggregate_id, lease_version, transaction_id)
        VALUES (wanted, key_revision, message.aggregate_id, message.lease_version,
                pg_current_xact_id());
        -- The dispatcher trusts the response, so a crash must not undo the commit.
        IF current_setting('synchronous_commit') = 'off' THEN
            PERFORM set_config('synchronous_commit', 'on', true);
        END IF;
        -- P11. `identity` is what a restore does not change. A message that has a cause may be
        -- a replay with a new id, so it is known by that cause. Two inboxes are two consumers,
        -- and `--apply-again` is a deliberate repeat.
        setting := set_config('outbox.cause', jsonb_build_object(
            'source', message.source, 'id', message.producer_id,
            'identity', jsonb_build_array(
                current_schema(),
                coalesce(first_identity,
                         jsonb_build_array(message.source, message.producer_id)),
                cardinality(actions) - key_revision),
            'handling', (extract(epoch FROM clock_timestamp()) * 1000000)::bigint)::text, true);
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
    RETURN outbox_apply_duplicate(wanted, applied.revision, revisions);
END
$$;

COMMENT ON FUNCTION outbox_apply IS
    'Call it first in the transaction of a handler. True: apply the message. False: applied before';

-- Without the order guard, an outbox's message can commit after a later one of its aggregate was
-- applied. As with a late arrival in an inbox, only an operator can admit it (P10).
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_admits_late(wanted bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = wanted)
        OR (SELECT o.status FROM outbox AS o WHERE o.id = wanted) = 'done'
    THEN
        RETURN false;
    ELSIF NOT EXISTS (SELECT FROM outbox_audit AS a
                      WHERE a.kind = 'message' AND a.name = wanted::text
                        AND a.action IN ('retry', 'reschedule')) THEN
        PERFORM outbox_apply_reject(wanted, 'was committed after a later message of its aggregate was '
            'applied: retry it to apply it out of order, or skip it, and install the order guard');
    END IF;
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_apply_admits_late IS
    'Internal: false for a duplicate, true for a late message that an operator has retried; else it fails';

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

-- A handler sends this in one string with its COMMIT, which the error prevents.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_check_transaction(expected xid8) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF pg_current_xact_id_if_assigned() IS DISTINCT FROM expected THEN
        RAISE EXCEPTION 'a handler must not end its transaction: remove its COMMIT or ROLLBACK'
            USING ERRCODE = 'invalid_transaction_termination';
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_check_transaction IS
    'Internal: fails unless this is still the transaction that called outbox_apply';

-- Execute: dispatcher
CREATE OR REPLACE FUNCTION outbox_compare(ids bigint[], lease_versions bigint[], responses text[]) RETURNS text[]
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    m record;
    recorded_under bigint;
    undecided bigint[];
    required_types text[];
    trusted bigint[] := '{}';
BEGIN
    -- In an outbox, the response stands for every aggregate type that requires no record.
    IF NOT EXISTS (SELECT FROM pg_trigger AS t
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox') THEN
        required_types := outbox_required_types();
        trusted := ARRAY(SELECT o.id FROM outbox AS o
                         WHERE o.id = ANY (ids) AND o.aggregate_type <> ALL (required_types));
    END IF;
    FOR i IN 1 .. cardinality(ids) LOOP
        CONTINUE WHEN responses[i] = 'success' OR ids[i] = ANY (trusted);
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
        SELECT CASE WHEN e.message_id = ANY (trusted) THEN 'applied'
                    WHEN e.message_id = ANY (undecided) AND e.applied_at IS NULL THEN NULL
                    ELSE e.effect END
        FROM outbox_effects(ids) AS e);
END
$$;

COMMENT ON FUNCTION outbox_compare IS
    'For dispatchers: notes responses, and returns their effects; NULL while a refusal may yet commit';

-- This is the only function that decides whether a message was applied.
--
-- Execute: dispatcher, operator, reader
CREATE OR REPLACE FUNCTION outbox_effects(ids bigint[])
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
        ELSIF outbox_required_types() <> '{}' THEN
            -- In an outbox, a trigger has ensured that it needed no record when it became done.
            effect := 'resolved';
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

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_require_apply_for(aggregate_type text, is_required boolean DEFAULT true)
RETURNS void LANGUAGE plpgsql
SET search_path FROM CURRENT AS $$
DECLARE
    wanted CONSTANT text := aggregate_type;
    types text[];
    sender text;
    unfinished bigint;
BEGIN
    IF (wanted <> '' AND wanted !~ '[,*]' AND is_required IS NOT NULL) IS NOT TRUE THEN
        RAISE EXCEPTION 'expected one whole aggregate type, not a list or a pattern: name each separately'
            USING ERRCODE = 'invalid_parameter_value';
    ELSIF EXISTS (SELECT FROM pg_trigger AS t
                  WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox') THEN
        RAISE EXCEPTION 'schema % is an inbox: use --require-apply, which covers all of its types',
            current_schema() USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF (wanted = ANY (outbox_required_types())) = is_required THEN
        RETURN;
    END IF;

    -- This mode also waits for the open transactions of handlers.
    LOCK outbox IN ACCESS EXCLUSIVE MODE;
    types := array_remove(outbox_required_types(), wanted);
    IF is_required THEN
        -- P10: what it sends could not become done, so the handler would apply it as well.
        SELECT min(d.reported_by) INTO sender FROM outbox_destination AS d
        WHERE d.kind = 'dispatcher' AND d.routes_until > now()
          AND coalesce(d.routes -> wanted, d.routes -> '') #>> '{}' NOT IN ('a webhook', 'handler');
        IF sender IS NOT NULL THEN
            RAISE EXCEPTION 'dispatcher % sends aggregate type % elsewhere than to a handler: stop it '
                'first; for `outbox dev`, add the type to `require-apply-for` in outbox.toml', sender, wanted
                USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
        types := types || wanted;
    ELSE
        -- P10: an inbox does not know this record, and would apply the message again.
        SELECT min(o.id) INTO unfinished FROM outbox AS o
        WHERE o.status IN ('pending', 'processing', 'dead') AND o.aggregate_type = wanted
          AND (o.status = 'processing' OR o.lease_expired_at IS NOT NULL
               OR EXISTS (SELECT FROM outbox_response AS s WHERE (s.message_id, s.kind) = (o.id, 'timeout'))
               OR EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = o.id));
        IF unfinished IS NOT NULL THEN
            RAISE EXCEPTION 'message % may be applied but is not done, so another destination could '
                'apply it again: let its handler finish it or resolve it, and hold the type',
                unfinished USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
    END IF;

    IF types = '{}' THEN
        DROP TRIGGER IF EXISTS outbox_require_apply_for ON outbox;
    ELSE
        EXECUTE format('CREATE OR REPLACE TRIGGER outbox_require_apply_for '
            'BEFORE UPDATE OF status ON outbox FOR EACH ROW '
            'WHEN (NEW.status = ''done'' AND OLD.status <> ''done'' AND NEW.skip_reason IS NULL '
            'AND NEW.aggregate_type = ANY (%1$L::text[])) '
            'EXECUTE FUNCTION outbox_require_apply(%1$L)', types);
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_require_apply_for IS
    'For migrations: sets whether an outbox''s messages of this type are done only with their record';

-- The list is the argument of a trigger. Unlike a row, that survives a schema-only dump and a test
-- cleaner, and it also binds older dispatchers.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_required_types() RETURNS text[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    argument bytea;
BEGIN
    SELECT t.tgargs INTO argument FROM pg_trigger AS t
    WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_require_apply_for';
    RETURN coalesce(convert_from(rtrim(argument, decode('00', 'hex')), getdatabaseencoding()), '{}');
END
$$;

COMMENT ON FUNCTION outbox_required_types IS
    'Internal: the aggregate types of an outbox whose messages are done only with their record';

-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_test_request(
    aggregate_type text, aggregate_id text, event_type text, payload jsonb,
    message_headers jsonb DEFAULT '{}', secret text DEFAULT NULL, format text DEFAULT 'cloudevents',
    OUT body text, OUT headers jsonb)
LANGUAGE plpgsql
SET search_path FROM CURRENT AS $$
DECLARE
    own_source CONSTANT text :=
        coalesce((SELECT i.source FROM outbox_identity AS i WHERE i.one), outbox_audited_source());
    written CONSTANT text :=
        to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"');
    seconds CONSTANT text := floor(extract(epoch FROM clock_timestamp()));
    encoded CONSTANT text COLLATE "C" := rtrim(substring(secret FROM '^\s*whsec_(\S+)\s*$'), '=');
    binary_type CONSTANT text := message_headers ->> 'outbox-binary';
    problem text;
    producer_id text;
    row_id bigint;
    data text;
    is_json boolean := true;
    rest jsonb;
    attributes jsonb;
    name text;
    header record;
    request_id text;
    inner_key bytea;
    outer_key bytea;
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger AS t
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox')
        AND aggregate_type <> ALL (outbox_required_types())
    THEN
        RAISE EXCEPTION 'schema % is an outbox: call outbox_test_request in the schema of the inbox, or '
            'outbox_require_apply_for with this aggregate type',
            current_schema() USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    message_headers := coalesce(message_headers, '{}');
    problem := CASE
        WHEN num_nulls(aggregate_type, aggregate_id, event_type, payload) > 0
        THEN 'a type, the aggregate id or the payload is NULL: provide a value'
        WHEN (format IN ('cloudevents', 'payload')) IS NOT TRUE
        THEN 'the format is unknown: use cloudevents or payload'
        WHEN format = 'payload' AND binary_type IS NOT NULL
        THEN 'a binary body cannot be returned as text: use the format cloudevents'
        WHEN secret IS NOT NULL AND (encoded ~ '^[A-Za-z0-9+/]+$' AND length(encoded) % 4 <> 1) IS NOT TRUE
        THEN 'the secret is malformed: pass the one of the handler, whsec_ followed by Base64'
        ELSE outbox_refusal(aggregate_type, aggregate_id, event_type, payload, message_headers, true) END;
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'invalid_parameter_value';
    END IF;

    data := CASE message_headers ->> 'outbox:body' WHEN 'text' THEN payload #>> '{}' ELSE payload::text END;
    BEGIN
        PERFORM data::json;
    EXCEPTION WHEN invalid_text_representation THEN
        is_json := false;
    END;
    SELECT coalesce(jsonb_object_agg(h.key, coalesce(h.value, 'null')), '{}') INTO rest
    FROM jsonb_each_text(message_headers - 'outbox:body') AS h;

    -- As any INSERT does before it draws ids: advance them after a restart or a restore.
    INSERT INTO outbox (aggregate_id) SELECT '' WHERE false;
    producer_id := nextval(pg_get_serial_sequence('outbox', 'id'));
    -- Stored as done: no dispatcher sends it, and one that a test leaves unapplied blocks no other.
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, status, done_at)
    VALUES (aggregate_type, aggregate_id, event_type, to_jsonb(data),
            rest || jsonb_build_object('outbox:body', 'text', 'outbox:source', 'test',
                                       'outbox:id', producer_id, 'outbox:time', written),
            'done', now())
    RETURNING id INTO row_id;

    -- From here on, this follows the program's webhook. A test compares the two.
    rest := rest - 'outbox-binary';
    attributes := jsonb_build_object(
        'specversion', '1.0', 'id', producer_id, 'source', 'test', 'time', written,
        'type', event_type, 'subject', aggregate_id, 'aggregatetype', aggregate_type,
        'idempotencykey', own_source || '-' || row_id);
    headers := jsonb_build_object('idempotency-key', attributes -> 'idempotencykey');
    FOREACH name IN ARRAY ARRAY['traceparent', 'tracestate'] LOOP
        SELECT h.key, h.value INTO header FROM jsonb_each_text(rest) AS h
        WHERE lower(h.key COLLATE "C") = name AND length(h.value) <= 512
          AND h.value COLLATE "C" ~ CASE name WHEN 'tracestate' THEN '^[ -~]+$'
              ELSE '^(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}$' END
        ORDER BY h.key COLLATE "C" LIMIT 1;
        EXIT WHEN NOT FOUND;
        rest := rest - header.key;
        headers := headers || jsonb_build_object(name, header.value);
        attributes := attributes || jsonb_build_object(name, header.value);
    END LOOP;
    attributes := attributes || jsonb_build_object('headers', (
        SELECT concat('{', string_agg(to_json(h.key) || ':' || h.value::text, ','
                                      ORDER BY h.key COLLATE "C"), '}')
        FROM jsonb_each(rest) AS h));

    IF format = 'cloudevents' THEN
        SELECT concat('{', string_agg(to_json(a.key) || ':' || a.value::text, ','
                                      ORDER BY a.key COLLATE "C"),
                      CASE WHEN binary_type IS NOT NULL
                           THEN ',"datacontenttype":' || to_json(binary_type) || ',"data_base64":"'
                                || translate(encode(decode(data, 'base64'), 'base64'), E'\n', '') || '"'
                           WHEN is_json
                           THEN ',"datacontenttype":"application/json","data":' || data
                           ELSE ',"datacontenttype":"text/plain; charset=utf-8","data":' || to_json(data)
                      END, '}')
        INTO body FROM jsonb_each(attributes) AS a;
        headers := headers || '{"content-type": "application/cloudevents+json"}';
    ELSE
        body := data;
        SELECT headers || jsonb_object_agg('ce-' || a.key, outbox_percent_encode(a.value, ''))
               || jsonb_build_object('content-type', CASE WHEN is_json THEN 'application/json'
                                                          ELSE 'text/plain; charset=utf-8' END)
        INTO headers FROM jsonb_each_text(attributes) AS a;
    END IF;

    request_id := outbox_percent_encode(own_source, '.') || '-' || row_id;
    headers := headers || jsonb_build_object('webhook-id', request_id, 'webhook-timestamp', seconds);
    IF secret IS NOT NULL THEN
        -- HMAC-SHA256 (RFC 2104), since pgcrypto may not be installed.
        inner_key := decode(rpad(encoded, (length(encoded) + 3) / 4 * 4, '='), 'base64');
        IF length(inner_key) > 64 THEN
            inner_key := sha256(inner_key);
        END IF;
        inner_key := inner_key || decode(repeat('00', 64 - length(inner_key)), 'hex');
        outer_key := inner_key;
        FOR place IN 0..63 LOOP
            inner_key := set_byte(inner_key, place, get_byte(inner_key, place) # 54);
            outer_key := set_byte(outer_key, place, get_byte(outer_key, place) # 92);
        END LOOP;
        headers := headers || jsonb_build_object('webhook-signature', 'v1,' || encode(sha256(
            outer_key || sha256(inner_key || convert_to(concat_ws('.', request_id, seconds, body), 'UTF8'))
        ), 'base64'));
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_test_request IS
    'For tests: stores an event in this inbox, and returns the request that a handler would get';

-- Execute: dispatcher, operator, reader, housekeeper
CREATE OR REPLACE FUNCTION outbox_unapplied(ids bigint[]) RETURNS bigint[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF (SELECT max(a.message_id) FROM outbox_applied AS a) IS NULL THEN
        RETURN NULL;
    ELSIF outbox_required_types() <> '{}' THEN
        -- See outbox_effects. This spares it every message that went to another destination.
        RETURN '{}';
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

-- A restore takes back a message's record together with its effects, so it is handled again (P11). If
-- a handler enqueued the message, it may be a replay with a new id, and is known by its own cause.
-- outbox_record_cause describes the header.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_own_identity(id bigint, cause_header text) RETURNS jsonb
LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN split_part(cause_header, ';', 5) = id::text
                THEN jsonb_build_array(split_part(cause_header, ';', 2), split_part(cause_header, ';', 3)) END
$$;

COMMENT ON FUNCTION outbox_own_identity IS
    'Internal: what a replay keeps of a message that an outbox''s own handler applies; NULL without a cause';

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_apply_admits_late, outbox_check_transaction, outbox_own_identity,
        outbox_require_apply_for, outbox_required_types}';
    replaced CONSTANT name[] := '{
        outbox_apply, outbox_apply_duplicate, outbox_compare, outbox_effects, outbox_test_request,
        outbox_unapplied}';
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

REVOKE ALL ON FUNCTION outbox_apply_admits_late, outbox_own_identity, outbox_require_apply_for FROM
    PUBLIC;

GRANT EXECUTE ON FUNCTION outbox_check_transaction, outbox_required_types TO PUBLIC;
