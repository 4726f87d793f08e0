-- This function does the usual case of outbox_apply for several messages, whose functions then share the transaction.
-- It records an aggregate's messages only if all of them are usual, and leaves every other rule to outbox_apply.
--
-- Each result has an element for each id. `causes` has the value for the setting outbox.cause (P11), or NULL if the
-- message is not recorded. `applied_before` is for outbox_apply_take_back.
--
-- The records precede their functions, so the deferred trigger outbox_protect_group makes a function's COMMIT fail. After
-- its last function, the caller sets outbox.group to `complete`, which needs no privilege.
--
-- Execute: handler
CREATE OR REPLACE FUNCTION outbox_apply_group(
    own_source text, ids bigint[], aggregate_ids text[], OUT causes text[], OUT applied_before bigint[])
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    is_own CONSTANT boolean := own_source = (SELECT i.source FROM outbox_identity AS i);
    required_types CONSTANT text[] := outbox_required_types();
    own_timeout CONSTANT interval := nullif(current_setting('lock_timeout'), '0');
    lock_timeout CONSTANT interval := least('50ms', own_timeout, current_setting('deadlock_timeout')::interval / 4);
    locked text[];
    first_recorded bigint;
    -- An assignment costs less than PERFORM.
    setting text;
BEGIN
    -- A group holds many locks, so it gives way before another transaction can become a deadlock's victim.
    setting := set_config('lock_timeout', ceil(extract(epoch FROM lock_timeout) * 1000)::text, true);
    setting := set_config('outbox.group', 'on', true);
    -- The dispatcher trusts the response, so a crash must not undo the commit.
    IF current_setting('synchronous_commit') = 'off' THEN
        setting := set_config('synchronous_commit', 'on', true);
    END IF;

    -- The locks come first, so that the next statement sees what their last holders have committed.
    locked := ARRAY(
        SELECT a.id FROM (SELECT DISTINCT unnest(aggregate_ids) COLLATE "C") AS a (id)
        WHERE pg_try_advisory_xact_lock(outbox_apply_lock(a.id)));

    WITH member AS MATERIALIZED (
        SELECT m.place, m.id, m.aggregate_id COLLATE "C" AS aggregate_id, o.lease_version, o.source, o.producer_id,
               o.first_identity, o.reapplications
        FROM unnest(ids, aggregate_ids) WITH ORDINALITY AS m (id, aggregate_id, place)
        -- LIMIT keeps the conditions out of the lookup, which then uses the primary key.
        LEFT JOIN LATERAL (
            SELECT CASE o.status WHEN 'processing' THEN o.lease_version ELSE 0 END AS lease_version, o.reapplications,
                   coalesce(o.headers ->> 'outbox:source', own_source) AS source,
                   CASE WHEN o.headers ->> 'outbox:source' IS NULL THEN o.id::text
                        ELSE o.headers ->> 'outbox:id' END AS producer_id,
                   CASE WHEN o.headers ->> 'outbox:source' IS NULL
                        THEN outbox_own_identity(o.id, o.headers ->> 'outbox-cause')
                        ELSE (SELECT jsonb_build_array(c.sender, c.key, c.place) FROM outbox_received_cause AS c
                              WHERE c.message_id = o.id AND c.original_id IS NULL) END AS first_identity,
                   o.aggregate_id = m.aggregate_id COLLATE "C" AND o.skip_reason IS NULL AND o.revision = 0
                       AND o.key_id IS NULL
                       AND (o.headers ->> 'outbox:source' IS NOT NULL OR o.aggregate_type = ANY (required_types))
                       AND (SELECT true FROM outbox_call AS c WHERE c.message_id = o.id) IS NULL AS is_usual
            FROM outbox AS o WHERE o.id = m.id LIMIT 1
        ) AS o ON o.is_usual
    ), run AS MATERIALIZED (
        SELECT m.aggregate_id, array_agg(m.id) AS ids, min(m.id) AS first_id, max(m.id) AS last_id,
               (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = m.aggregate_id) AS before
        FROM member AS m
        GROUP BY m.aggregate_id
        HAVING is_own AND count(m.source) = count(*) AND m.aggregate_id = ANY (locked)
    ), advanced AS (
        -- If another handler has committed since a REPEATABLE READ snapshot, this is a serialization failure.
        INSERT INTO outbox_applied_last (aggregate_id, message_id)
        SELECT r.aggregate_id, r.last_id FROM run AS r
        WHERE coalesce(r.before, 0) < r.first_id AND (
            SELECT p.id FROM outbox AS p
            WHERE (p.aggregate_id, p.id) > (r.aggregate_id, coalesce(r.before, 0))
              AND (p.aggregate_id, p.id) < (r.aggregate_id, r.last_id)
              AND p.status IN ('pending', 'processing', 'dead') AND p.id <> ALL (r.ids)
            ORDER BY p.aggregate_id DESC, p.id DESC LIMIT 1) IS NULL
        ON CONFLICT (aggregate_id) DO UPDATE SET message_id = excluded.message_id
        RETURNING aggregate_id
    ), admitted AS MATERIALIZED (
        SELECT m.*, r.before, m.aggregate_id IN (SELECT a.aggregate_id FROM advanced AS a) AS is_recorded
        FROM member AS m LEFT JOIN run AS r USING (aggregate_id)
    ), recorded AS (
        INSERT INTO outbox_applied (message_id, revision, aggregate_id, lease_version, transaction_id)
        SELECT a.id, 0, a.aggregate_id, a.lease_version, pg_current_xact_id()
        FROM admitted AS a WHERE a.is_recorded ORDER BY a.place
    )
    SELECT array_agg(CASE WHEN a.is_recorded
                          THEN outbox_apply_cause(a.source, a.producer_id, a.first_identity, a.reapplications) END
                     ORDER BY a.place),
           array_agg(a.before ORDER BY a.place),
           min(a.id) FILTER (WHERE a.is_recorded)
    INTO causes, applied_before, first_recorded FROM admitted AS a;

    -- This queues the trigger once. A trigger on INSERT would cost every call of outbox_apply.
    UPDATE outbox_applied AS a SET transaction_id = a.transaction_id WHERE a.message_id = first_recorded;

    setting := set_config('outbox.cause', coalesce((array_remove(causes, NULL))[1], ''), true);
END
$$;

COMMENT ON FUNCTION outbox_apply_group IS
    'Internal: records the usual ones of several messages, whose Rust functions share this transaction';
