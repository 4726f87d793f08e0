-- `outbox resend`. See docs/operations/resend.md. Neither scans nor rewrites a table.

-- 1. Holds and audit entries. Older programs obey and list them like any others.
ALTER TABLE outbox_hold ADD COLUMN resend_id bigint;
COMMENT ON COLUMN outbox_hold.resend_id IS 'The resend that will release it; NULL for an operator''s';

ALTER TABLE outbox_audit
    DROP CONSTRAINT outbox_audit_action_known,
    ADD CONSTRAINT outbox_audit_action_known CHECK (
        action IN ('retry', 'replace', 'skip', 'hold', 'unhold', 'recover', 'source', 'erase',
                   'resend', 'cancel')) NOT VALID;

-- 2. Resends and their messages. There is no sequence, which logical replication would leave behind.
CREATE TABLE outbox_resend (
    id            bigint PRIMARY KEY,
    state         text NOT NULL DEFAULT 'draft' CONSTRAINT outbox_resend_state_known
                  CHECK (state IN ('draft', 'running', 'done', 'cancelled')),
    queue_url     text,
    queue         text,
    source        text,
    holds         boolean NOT NULL,
    rate          bigint NOT NULL,
    reason        text NOT NULL,
    started_by    text NOT NULL,
    started_at    timestamptz NOT NULL DEFAULT now(),
    finished_at   timestamptz,
    purged_before timestamptz,
    lease_until   timestamptz,
    lease_version bigint NOT NULL DEFAULT 0,
    selected      bigint NOT NULL DEFAULT 0,
    resent        bigint NOT NULL DEFAULT 0,
    purged        bigint NOT NULL DEFAULT 0,
    erased        bigint NOT NULL DEFAULT 0,
    unsendable    bigint NOT NULL DEFAULT 0
) WITH (fillfactor = 50);
CREATE UNIQUE INDEX outbox_resend_running ON outbox_resend (coalesce(queue, ''))
    WHERE state = 'running';
COMMENT ON TABLE outbox_resend IS 'Each `outbox resend`. A draft is unconfirmed, and has no effect';
COMMENT ON COLUMN outbox_resend.queue IS 'The queue''s name; NULL for `resend again`';
COMMENT ON COLUMN outbox_resend.purged_before IS
    'Purges may have deleted matching messages that were sent before this';
COMMENT ON COLUMN outbox_resend.lease_until IS 'NULL once its process has recorded all that it sent';

CREATE TABLE outbox_resend_item (
    message_id   bigint NOT NULL,
    resend_id    bigint NOT NULL,
    copy_id      bigint,
    finished_at  timestamptz,
    aggregate_id text COLLATE "C" NOT NULL,
    result       text COLLATE "C" NOT NULL DEFAULT 'pending'
                 CONSTRAINT outbox_resend_item_result_known
                 CHECK (result IN ('pending', 'resent', 'purged', 'erased', 'unsendable')),
    PRIMARY KEY (message_id, resend_id)
);
-- The predicate is always true. Lookups by message omit it, or a plan made for the empty table would
-- read this whole index for each of them.
CREATE INDEX outbox_resend_item_order
    ON outbox_resend_item (resend_id, result, aggregate_id, message_id) WHERE aggregate_id <> '';
COMMENT ON TABLE outbox_resend_item IS 'The messages that a resend selected, each with its result';

CREATE TABLE outbox_source_period (
    source     text COLLATE "C" NOT NULL,
    started_at timestamptz NOT NULL DEFAULT now(),
    ends_at    timestamptz NOT NULL,
    PRIMARY KEY (source, started_at)
) WITH (fillfactor = 50);
COMMENT ON TABLE outbox_source_period IS
    'When dispatchers sent under each source. Resent under another, a message is applied twice';

-- 3. Copies.
CREATE FUNCTION outbox_resend_obstacle(message_id bigint, as_copy boolean) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    m outbox;
BEGIN
    SELECT * INTO m FROM outbox AS o WHERE o.id = message_id;
    RETURN CASE
        WHEN NOT FOUND THEN 'purged'
        WHEN m.headers ->> 'outbox:body' = 'erased' THEN 'erased'
        WHEN m.status <> 'done' OR m.skip_reason IS NOT NULL THEN 'unsendable'
        WHEN NOT as_copy THEN NULL
        -- A copy needs room for one more header. The limits of SQS do not apply to a handler.
        WHEN m.size_bytes > 4194000 THEN 'unsendable'
        WHEN m.headers ? 'outbox:id' OR starts_with(m.queue, 'webhook:') THEN NULL
        WHEN outbox_refusal(m.aggregate_type, 'any', m.event_type, m.payload,
                            m.headers || jsonb_build_object('outbox-original-id', m.id::text),
                            true) IS NOT NULL THEN 'unsendable' END;
END
$$;
COMMENT ON FUNCTION outbox_resend_obstacle IS 'Internal: why a message cannot be resent, or NULL';

CREATE FUNCTION outbox_resend_copy(resend bigint, ids bigint[])
RETURNS TABLE (original_id bigint, result text, copy_id bigint) LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET lock_timeout = '50ms' AS $$
DECLARE
    m record;
BEGIN
    FOREACH original_id IN ARRAY ids LOOP
        SELECT o.*, outbox_resend_obstacle(o.id, true) AS obstacle INTO m
        FROM outbox AS o WHERE o.id = original_id;
        result := CASE WHEN FOUND THEN coalesce(m.obstacle, 'resent') ELSE 'purged' END;
        copy_id := NULL;
        IF result = 'resent' THEN
            BEGIN
                IF m.ordered THEN
                    INSERT INTO outbox_guard (aggregate_id) VALUES (m.aggregate_id)
                    ON CONFLICT (aggregate_id)
                    DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
                ELSE
                    -- The trigger outbox_unordered appends the new id.
                    m.aggregate_id := regexp_replace(m.aggregate_id, '#[0-9]+$', '');
                END IF;
                -- In an inbox, the copy gets an id that its producer cannot use.
                m.headers := m.headers || jsonb_strip_nulls(jsonb_build_object(
                    'outbox-original-id', coalesce(m.headers ->> 'outbox:id', m.id::text),
                    'outbox:id', (m.headers ->> 'outbox:id') || '-again-' || resend));
                INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, ordered)
                VALUES (m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, m.ordered)
                RETURNING id INTO copy_id;
                INSERT INTO outbox_received (message_id, source, producer_id, aggregate_id, digest)
                SELECT copy_id, r.source, m.headers ->> 'outbox:id', r.aggregate_id, r.digest
                FROM outbox_received AS r WHERE r.message_id = original_id;
            EXCEPTION WHEN lock_not_available THEN
                -- Yield, so that a producer does not become the victim of a deadlock.
                RETURN;
            END;
        END IF;
        RETURN NEXT;
    END LOOP;
END
$$;
COMMENT ON FUNCTION outbox_resend_copy IS
    'For `outbox resend again`: appends copies of sent messages, up to the first locked aggregate';

-- 4. Retention. A resend ends after its messages were sent, so its items outlive them.
CREATE FUNCTION outbox_purge_resends(retention interval, batch_size bigint) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    deleted bigint;
BEGIN
    DELETE FROM outbox_resend_item
    WHERE ctid = ANY (ARRAY(
        SELECT own.ctid FROM outbox_resend AS r CROSS JOIN LATERAL (
            SELECT i.ctid FROM outbox_resend_item AS i WHERE i.resend_id = r.id AND i.aggregate_id <> ''
            ORDER BY i.result LIMIT batch_size FOR UPDATE SKIP LOCKED) AS own
        WHERE r.finished_at < now() - greatest(retention, interval '1 day')
           OR r.state = 'draft' AND r.started_at < now() - interval '1 day'
        LIMIT batch_size));
    GET DIAGNOSTICS deleted = ROW_COUNT;
    RETURN deleted < batch_size;
END
$$;
COMMENT ON FUNCTION outbox_purge_resends IS
    'For `outbox purge`: deletes a batch of items of old resends. True if none are left';

-- 5. Ownership and privileges. Whoever may skip messages may resend them.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    name text;
    privilege text;
BEGIN
    EXECUTE format('ALTER TABLE outbox_resend OWNER TO %s', owner);
    EXECUTE format('ALTER TABLE outbox_resend_item OWNER TO %s', owner);
    EXECUTE format('ALTER TABLE outbox_source_period OWNER TO %s', owner);
    FOREACH name IN ARRAY ARRAY['outbox_resend_obstacle', 'outbox_resend_copy',
                                'outbox_purge_resends'] LOOP
        EXECUTE format('ALTER FUNCTION %I OWNER TO %s', name, owner);
        EXECUTE format('REVOKE ALL ON FUNCTION %I FROM PUBLIC', name);
        EXECUTE format('ALTER FUNCTION %I SET search_path = %s, pg_temp', name, schema);
    END LOOP;
    FOR privilege, name IN
        SELECT rule.gets, g.grantee::regrole::text
        FROM (VALUES
            ('SELECT', 'last_error', 'SELECT ON outbox_resend, outbox_resend_item, outbox_source_period'),
            ('UPDATE', 'lease_until', 'SELECT, INSERT, UPDATE ON outbox_source_period'),
            ('UPDATE', 'skip_reason', 'INSERT, UPDATE ON outbox_resend, outbox_resend_item'),
            ('UPDATE', 'skip_reason', 'INSERT (resend_id) ON outbox_hold'),
            ('UPDATE', 'skip_reason', 'EXECUTE ON FUNCTION outbox_resend_copy, outbox_resend_obstacle'),
            ('DELETE', 'id', 'EXECUTE ON FUNCTION outbox_purge_resends')) AS rule (has, on_column, gets)
        JOIN pg_class AS c ON c.oid = 'outbox'::regclass
        JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attname = rule.on_column
        CROSS JOIN aclexplode(c.relacl || a.attacl) AS g
        WHERE g.privilege_type = rule.has AND g.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT %s TO %s', privilege, name);
    END LOOP;
END
$$;
