-- Stores the bound of what was purged, and lets every login that can read the tables inspect a message. It
-- neither scans nor rewrites a table.

CREATE TABLE outbox_purge_bound (
    slot        uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    last_id     bigint NOT NULL,
    done_before timestamptz NOT NULL
);
COMMENT ON TABLE outbox_purge_bound IS
    'No purged message has a higher id or was done later than the maximum of these rows. Empty before the first purge';
GRANT SELECT ON outbox_purge_bound TO PUBLIC;

-- The generated part below has the function's body.
CREATE FUNCTION outbox_record_purge() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
REVOKE ALL ON FUNCTION outbox_record_purge FROM PUBLIC;
CREATE TRIGGER outbox_record_purge AFTER DELETE ON outbox REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION outbox_record_purge();

DO $$
DECLARE
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
BEGIN
    EXECUTE format('ALTER TABLE outbox_purge_bound OWNER TO %s', owner);
    EXECUTE format('ALTER FUNCTION outbox_record_purge OWNER TO %s', owner);
END
$$;

-- Earlier purges went by done_at, so they stopped before the oldest message that they had no reason to
-- keep. A message that was created after that time has a higher id than any purged one. A binary search
-- finds an early one, since created_at has no index. In doubt, the bound is higher than necessary.
WITH RECURSIVE oldest AS MATERIALIZED (
    SELECT o.id, o.aggregate_id, o.done_at FROM outbox AS o WHERE o.status = 'done'
    ORDER BY o.done_at, o.id
    LIMIT 1000
), bound AS MATERIALIZED (
    SELECT coalesce(min(d.done_at), now()) AS done_before
    FROM oldest AS d
    WHERE d.id NOT IN (SELECT unnest(outbox_unpurgeable(ARRAY(SELECT o.id FROM oldest AS o))))
      AND (SELECT prev.id FROM outbox AS prev
           WHERE (prev.aggregate_id, prev.id) >= (d.aggregate_id, 0::bigint)
             AND (prev.aggregate_id, prev.id) < (d.aggregate_id, d.id)
             AND prev.status IN ('pending', 'processing', 'dead')
           ORDER BY prev.aggregate_id, prev.id
           LIMIT 1) IS NULL
), bisect (low, high, found) AS (
    SELECT 0::bigint, (SELECT max(o.id) FROM outbox AS o), NULL::bigint
    UNION ALL
    SELECT CASE WHEN m.is_newer THEN b.low ELSE m.id + 1 END,
           CASE WHEN m.is_newer THEN b.low + (b.high - b.low) / 2 - 1 ELSE b.high END,
           CASE WHEN m.is_newer THEN m.id END
    FROM bisect AS b
    CROSS JOIN LATERAL (
        SELECT o.id, o.created_at > (SELECT done_before FROM bound) AS is_newer FROM outbox AS o
        WHERE o.id >= b.low + (b.high - b.low) / 2
        ORDER BY o.id
        LIMIT 1) AS m
    WHERE b.low <= b.high
)
INSERT INTO outbox_purge_bound (last_id, done_before)
SELECT coalesce((SELECT min(b.found) - 1 FROM bisect AS b),
                pg_sequence_last_value(pg_get_serial_sequence('outbox', 'id')), 0),
       (SELECT done_before FROM bound)
WHERE EXISTS (SELECT FROM outbox_sample AS s WHERE s.purged > 0);

-- `make migration` generates the rest from migrations/functions. Do not edit it here.

-- The lock keeps outbox_end_catch_up from clearing the mark before the caller's debts are visible. The
-- update waits for the lease of an older dispatcher that is being written, and so the next statement sees it.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_fall_behind(inbox_name text) RETURNS integer LANGUAGE plpgsql AS $$
DECLARE
    consumer integer;
    dispatcher text;
BEGIN
    -- During a rename, dispatchers with either name can run, and neither may hold up its other inboxes.
    SELECT c.id INTO consumer FROM outbox_direct_consumer AS c
    WHERE inbox_name IN (c.inbox, c.former_name)
    ORDER BY c.inbox = inbox_name DESC
    LIMIT 1
    FOR KEY SHARE;
    IF NOT FOUND THEN
        RAISE EXCEPTION '% is not a recorded consumer: see `outbox consumer list`', inbox_name
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    UPDATE outbox_direct_consumer AS c SET behind_since = now()
    WHERE c.id = consumer AND c.behind_since IS NULL;
    IF FOUND THEN
        dispatcher := outbox_dispatcher_without_debts(inbox_name);
    END IF;
    IF dispatcher IS NOT NULL THEN
        RAISE EXCEPTION '% cannot catch up separately while dispatcher % sends to it: upgrade that '
            'dispatcher to 0.6.0', inbox_name, dispatcher USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN consumer;
END
$$;

COMMENT ON FUNCTION outbox_fall_behind IS
    'Internal: marks a consumer as behind, which must precede its debts, and returns its id';

-- A login with pg_read_all_data, or with grants on the tables, has no privilege on any function. So this
-- one checks for itself that its caller may read the status of messages.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_read_owed(ids bigint[]) RETURNS TABLE (message_id bigint, inbox text)
LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
DECLARE
    -- Here, current_user is the function's owner.
    caller CONSTANT name := coalesce(nullif(current_setting('role'), 'none'), session_user);
BEGIN
    IF NOT has_column_privilege(caller, 'outbox', 'status', 'SELECT') THEN
        RAISE EXCEPTION 'permission denied for table outbox' USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN QUERY SELECT * FROM outbox_owed(ids);
END
$$;

COMMENT ON FUNCTION outbox_read_owed IS 'Internal: outbox_owed, for every role that may read the status of messages';

-- This trigger function raises the bound of what was purged. It never waits for a concurrent purge:
-- each adds a row, and merges those that are not locked.
--
-- Every release's purge has the column "purged!", and nothing else tells it from another DELETE. That
-- one counts only if it continues the purges, so that a message which was deleted by mistake is reported.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_record_purge() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
DECLARE
    done_until timestamptz;
BEGIN
    IF NOT EXISTS (SELECT FROM deleted) THEN
        RETURN NULL;
    ELSIF strpos(current_query(), 'AS "purged!"') = 0 THEN
        IF NOT EXISTS (SELECT FROM outbox_purge_bound) THEN
            RETURN NULL;
        END IF;
        SELECT o.done_at INTO done_until FROM outbox AS o WHERE o.status = 'done' ORDER BY o.done_at, o.id LIMIT 1;
    END IF;
    WITH merged AS (
        DELETE FROM outbox_purge_bound AS b
        WHERE b.slot = ANY (ARRAY(SELECT l.slot FROM outbox_purge_bound AS l FOR UPDATE SKIP LOCKED))
        RETURNING b.last_id, b.done_before
    )
    INSERT INTO outbox_purge_bound (last_id, done_before)
    SELECT max(m.last_id), max(m.done_before)
    FROM (TABLE merged
          UNION ALL
          SELECT d.id, d.done_at + interval '1 microsecond'
          FROM deleted AS d
          WHERE d.done_at <= coalesce(done_until, 'infinity')) AS m
    HAVING count(*) > 0;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_record_purge IS 'Internal: keeps outbox_purge_bound above every purged message';

-- The owner of the tables owns each new function. A function that runs with its owner's privileges,
-- or has a search_path, finds only the objects of this schema.
DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    created CONSTANT name[] := '{
        outbox_read_owed}';
    replaced CONSTANT name[] := '{
        outbox_fall_behind, outbox_record_purge}';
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

GRANT EXECUTE ON FUNCTION outbox_read_owed TO PUBLIC;
