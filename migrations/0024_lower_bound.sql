-- A lower bound for the order check, which otherwise reads every row version that an old snapshot
-- keeps. See "Bounds" in docs/internals/architecture.md.
--
-- Invariant: every message of this aggregate with an id below done_below is done, or is listed in
-- outbox_reopened. That includes messages which commit later.
ALTER TABLE outbox ADD COLUMN done_below bigint;
COMMENT ON COLUMN outbox.done_below IS 'Set by a claim: the messages of its aggregate below this id are done';

-- No done_below exceeds its value. A sequence, so that every transaction sees a change immediately.
CREATE SEQUENCE outbox_horizon;
GRANT SELECT ON SEQUENCE outbox_horizon TO PUBLIC;

-- Messages that may have become unfinished below a bound. Their aggregates get the full check.
CREATE TABLE outbox_reopened (
    aggregate_id text COLLATE "C" NOT NULL,
    message_id bigint NOT NULL,
    -- A cleanup that saw the message done must not delete the entry of a later change.
    entry uuid NOT NULL DEFAULT gen_random_uuid(),
    PRIMARY KEY (aggregate_id, entry)
);

CREATE FUNCTION outbox_reopen() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    IF NEW.status <> 'done' THEN
        INSERT INTO outbox_reopened (aggregate_id, message_id) VALUES (NEW.aggregate_id, NEW.id);
    END IF;
    -- The bound was about another aggregate, or comes from another table.
    IF NEW.done_below IS NOT NULL AND NEW.aggregate_id IS DISTINCT FROM OLD.aggregate_id THEN
        UPDATE outbox SET done_below = NULL WHERE id = NEW.id;
    END IF;
    RETURN NULL;
END
$$;

CREATE TRIGGER outbox_reopen_insert AFTER INSERT ON outbox FOR EACH ROW
    WHEN (NEW.id < pg_sequence_last_value('outbox_horizon'))
    EXECUTE FUNCTION outbox_reopen();

CREATE TRIGGER outbox_reopen_update AFTER UPDATE OF aggregate_id, done_at ON outbox FOR EACH ROW
    WHEN (OLD.done_at IS NOT NULL AND NEW.done_at IS NULL OR OLD.aggregate_id <> NEW.aggregate_id)
    EXECUTE FUNCTION outbox_reopen();

-- Raises the horizon to the newest message and returns it. Forgets reopened messages that are done.
CREATE FUNCTION outbox_raise_horizon() RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    newest CONSTANT bigint := (
        SELECT o.id FROM outbox AS o
        WHERE o.id <= (SELECT pg_sequence_last_value(pg_get_serial_sequence('outbox', 'id')))
        ORDER BY o.id DESC LIMIT 1);
BEGIN
    -- One caller at a time, so that the horizon never falls.
    IF pg_try_advisory_xact_lock(hashtext('outbox horizon'), 'outbox'::regclass::oid::integer) THEN
        IF newest > coalesce(pg_sequence_last_value('outbox_horizon'), 0) THEN
            PERFORM setval('outbox_horizon', newest);
        END IF;
        DELETE FROM outbox_reopened AS r
        WHERE coalesce((SELECT o.status FROM outbox AS o WHERE o.id = r.message_id), 'done') = 'done';
    END IF;
    RETURN coalesce(pg_sequence_last_value('outbox_horizon'), 0);
END
$$;
REVOKE ALL ON FUNCTION outbox_reopen, outbox_raise_horizon FROM PUBLIC;

DO $$
DECLARE
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    object text;
    dispatcher text;
BEGIN
    FOREACH object IN ARRAY ARRAY['SEQUENCE outbox_horizon', 'TABLE outbox_reopened',
                                  'FUNCTION outbox_reopen', 'FUNCTION outbox_raise_horizon'] LOOP
        EXECUTE format('ALTER %s OWNER TO %s', object, owner);
    END LOOP;
    EXECUTE format('ALTER FUNCTION outbox_reopen SET search_path = %s, pg_temp', schema);
    EXECUTE format('ALTER FUNCTION outbox_raise_horizon SET search_path = %s, pg_temp', schema);
    -- Every role that can claim today can still do so.
    FOR dispatcher IN
        SELECT CASE WHEN g.grantee = 0 THEN 'PUBLIC' ELSE g.grantee::regrole::text END
        FROM pg_class AS c
        JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attname = 'lease_version'
        CROSS JOIN aclexplode(c.relacl || a.attacl) AS g
        WHERE c.oid = 'outbox'::regclass AND g.privilege_type = 'UPDATE' AND g.grantee <> c.relowner
    LOOP
        EXECUTE format('GRANT UPDATE (done_below) ON outbox TO %s', dispatcher);
        EXECUTE format('GRANT SELECT ON outbox_reopened TO %s', dispatcher);
        EXECUTE format('GRANT EXECUTE ON FUNCTION outbox_raise_horizon TO %s', dispatcher);
    END LOOP;
END
$$;
