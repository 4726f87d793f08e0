-- Every change of state of every message, written by a trigger in the transaction of the change: what the checks read, and what is
-- printed of an aggregate whose promises were broken.
CREATE TABLE chaos_change (
    n               bigint GENERATED ALWAYS AS IDENTITY,
    at              timestamptz NOT NULL DEFAULT clock_timestamp(),
    -- when its transaction began, from which a lease counts: a claim may then wait for a lock on the table
    begun           timestamptz NOT NULL DEFAULT now(),
    -- the process of a dispatcher; NULL: a person or a producer
    by              text DEFAULT nullif(current_setting('chaos.by', true), ''),
    id              bigint NOT NULL,
    aggregate_id    text NOT NULL,
    -- NULL: it was not there
    before          text,
    -- NULL: it was purged
    after           text,
    attempts_before integer,
    attempts        integer,
    version_before  bigint,
    version         bigint,
    owner_before    text,
    owner           text,
    -- the first claim of the lane that takes or held it; extensions share it
    lane            text,
    -- whether the lease that it had was over
    was_over        boolean NOT NULL DEFAULT false,
    error           text,
    is_skipped      boolean NOT NULL DEFAULT false
);

CREATE FUNCTION chaos_change() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF TG_OP = 'INSERT' THEN
        INSERT INTO chaos_change (id, aggregate_id, after, attempts, version)
        VALUES (NEW.id, NEW.aggregate_id, NEW.status, NEW.attempts, NEW.lease_version);
    ELSIF TG_OP = 'DELETE' THEN
        INSERT INTO chaos_change (id, aggregate_id, before, attempts_before, version_before)
        VALUES (OLD.id, OLD.aggregate_id, OLD.status, OLD.attempts, OLD.lease_version);
    ELSE
        INSERT INTO chaos_change (id, aggregate_id, before, after, attempts_before, attempts, version_before, version,
                                  owner_before, owner, lane, was_over, error, is_skipped)
        VALUES (NEW.id, NEW.aggregate_id, OLD.status, NEW.status, OLD.attempts, NEW.attempts, OLD.lease_version, NEW.lease_version,
                -- the dispatcher's name, without that of the claim
                split_part(OLD.lease_owner, '#', 1), split_part(NEW.lease_owner, '#', 1),
                split_part(coalesce(NEW.lease_owner, OLD.lease_owner), '#', 2),
                coalesce(OLD.lease_until < now(), false), NEW.last_error,
                NEW.skip_reason IS NOT NULL);
    END IF;
    RETURN NULL;
END
$$;

CREATE TRIGGER chaos_written AFTER INSERT OR DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION chaos_change();
CREATE TRIGGER chaos_changed AFTER UPDATE ON outbox FOR EACH ROW
    -- also what is written over a state that it does not change
    WHEN ((OLD.status, OLD.lease_version, OLD.attempts, OLD.done_at, OLD.last_error)
          IS DISTINCT FROM (NEW.status, NEW.lease_version, NEW.attempts, NEW.done_at, NEW.last_error))
    EXECUTE FUNCTION chaos_change();
