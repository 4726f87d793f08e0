-- Stops whoever says `interleaving.actor` twice: when it has its snapshot and is about to write, and when all is written and it is about to commit.
-- A gate is closed while somebody else has its advisory lock.
CREATE FUNCTION pass_gate() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('interleaving.actor', true) <> '' THEN
        PERFORM pg_advisory_xact_lock_shared(current_setting('interleaving.actor')::integer, TG_ARGV[0]::integer);
    END IF;
    RETURN NULL;
END $$;

-- P2 and P3 at the very moment of a claim's commit: in front of what it takes there is nothing unfinished but what it takes, too.
-- An extension may also follow its lane, whose last id ends its owner. The lane sends them in order, or not at all.
CREATE FUNCTION claimed_in_order() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (
        SELECT FROM outbox AS o
        WHERE o.aggregate_id = NEW.aggregate_id
          AND o.id < NEW.id
          AND o.status <> 'done'
          AND o.id > coalesce(substring(NEW.lease_owner FROM '\+(\d+)$')::bigint, 0)
          AND o.xmin <> pg_current_xact_id()::xid
    ) THEN
        RAISE EXCEPTION 'message % was claimed behind an unfinished one', NEW.id;
    END IF;
    RETURN NULL;
END $$;

CREATE TRIGGER begins BEFORE INSERT OR UPDATE OR DELETE ON outbox FOR EACH STATEMENT EXECUTE FUNCTION pass_gate(1);
CREATE TRIGGER begins BEFORE INSERT OR UPDATE OR DELETE ON outbox_hold FOR EACH STATEMENT EXECUTE FUNCTION pass_gate(1);
-- deferred ones run at the commit, in the order of their names
CREATE CONSTRAINT TRIGGER commits AFTER INSERT OR UPDATE OR DELETE ON outbox DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION pass_gate(2);
CREATE CONSTRAINT TRIGGER commits AFTER INSERT OR UPDATE OR DELETE ON outbox_hold DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION pass_gate(2);
CREATE CONSTRAINT TRIGGER commits_in_order AFTER UPDATE ON outbox DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (NEW.status = 'processing' AND NEW.lease_version > OLD.lease_version) EXECUTE FUNCTION claimed_in_order();
