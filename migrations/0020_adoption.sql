-- What the triggers of `outbox adopt` share. An adoption's mapping is in its trigger function, so
-- forwarding still works after these tables are emptied.

-- Rows that were forwarded and then stopped being unsent. If one becomes unsent again with the
-- same content, it is not forwarded twice.
CREATE TABLE outbox_adopt_forwarded (
    row_key text COLLATE "C" PRIMARY KEY,
    fingerprint text COLLATE "C" NOT NULL,
    recorded_at timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX outbox_adopt_forwarded_age ON outbox_adopt_forwarded (recorded_at);

-- Tables whose adoption was dropped without marking the forwarded rows as sent.
CREATE TABLE outbox_adopt_dropped (
    name text COLLATE "C" PRIMARY KEY,
    -- A condition that selects the rows written afterwards, if a sequence numbers them.
    later_rows text
);

-- Evaluates expressions on a row of `source`, given as text. One that fails yields NULL.
-- Nothing is written inside an EXCEPTION block, so no subtransaction takes a transaction id.
CREATE FUNCTION outbox_adopt_map(source regclass, written text, expressions text[],
                                 OUT parts text[], OUT problem text)
LANGUAGE plpgsql AS $$
DECLARE
    expression text;
BEGIN
    EXECUTE format('SELECT ARRAY[(%s)::text] FROM unnest(ARRAY[$1::%s]) AS r',
                   array_to_string(expressions, ')::text, ('), source)
    INTO parts USING written;
EXCEPTION WHEN transaction_rollback THEN
    RAISE;
WHEN OTHERS OR assert_failure THEN
    -- Other errors can quote the row's content.
    problem := CASE left(SQLSTATE, 2)
        WHEN '42' THEN SQLERRM
        WHEN '22' THEN regexp_replace(SQLERRM, '["«»:].*', '...')
        ELSE 'SQLSTATE ' || SQLSTATE END;
    IF cardinality(expressions) > 1 THEN
        FOREACH expression IN ARRAY expressions LOOP
            parts := parts || (outbox_adopt_map(source, written, ARRAY[expression])).parts[1];
        END LOOP;
    END IF;
END
$$;

-- Takes the order guards in one order, so that two statements cannot deadlock.
CREATE FUNCTION outbox_adopt_lock(aggregate_ids text[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO outbox_guard (aggregate_id)
    SELECT DISTINCT a.id COLLATE "C"
    FROM unnest(aggregate_ids) AS a (id)
    WHERE octet_length(a.id) BETWEEN 1 AND 512
    ORDER BY 1
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
END
$$;

-- Enqueues a row, as a gate if it cannot be sent. The expressions are the first eight arguments of
-- outbox_enqueue_or_gate, and then whether the row is to be forwarded.
CREATE FUNCTION outbox_adopt_row(source regclass, written text, expressions text[]) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    parts text[];
    problem text;
BEGIN
    SELECT m.parts, m.problem INTO parts, problem
    FROM outbox_adopt_map(source, written, expressions) AS m;
    IF parts[9] = 'false' THEN
        RETURN NULL;
    END IF;
    IF problem IS NOT NULL THEN
        problem := format('the mapping of %s failed (%s), so the whole row was kept', source, problem);
        parts[4] := coalesce((outbox_adopt_map(source, written, '{to_json(r.*)}')).parts[1], written);
    END IF;
    RETURN outbox_enqueue_or_gate(
        parts[1], parts[2], parts[3], parts[4], coalesce(parts[5], '{}'),
        coalesce(parts[6]::timestamptz, now()), coalesce(parts[7]::boolean, true),
        parts[8]::boolean, problem);
END
$$;

-- Whether a row event yields a message. The state of a row is '' if it is not to be forwarded,
-- otherwise its key and fingerprint, or '?' if they cannot be computed.
CREATE FUNCTION outbox_adopt_is_new(operation text, old_state text, new_state text) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    -- An UPDATE that moves a row to another partition fires AFTER DELETE, then AFTER INSERT.
    -- A real INSERT fires BEFORE INSERT in between, which clears this setting.
    IF operation = 'DELETE' THEN
        PERFORM set_config('outbox.adopt_deleted', '-' || old_state, true);
        RETURN false;
    ELSIF operation = 'INSERT' THEN
        old_state := substr(nullif(current_setting('outbox.adopt_deleted', true), ''), 2);
        IF old_state IS NULL THEN
            RETURN new_state <> '';
        END IF;
        PERFORM set_config('outbox.adopt_deleted', '', true);
        IF old_state <> '' AND new_state <> '' THEN
            RETURN split_part(old_state, ' ', 2) <> split_part(new_state, ' ', 2);
        END IF;
    END IF;

    IF old_state = '' AND new_state <> '' THEN
        RETURN NOT EXISTS (SELECT FROM outbox_adopt_forwarded AS f
                           WHERE f.row_key = split_part(new_state, ' ', 1)
                             AND f.fingerprint = split_part(new_state, ' ', 2));
    ELSIF old_state NOT IN ('', '?') AND new_state = '' THEN
        INSERT INTO outbox_adopt_forwarded (row_key, fingerprint)
        VALUES (split_part(old_state, ' ', 1), split_part(old_state, ' ', 2))
        ON CONFLICT (row_key) DO UPDATE SET fingerprint = excluded.fingerprint, recorded_at = now();
        -- At stricter levels, this could cause a serialization failure.
        IF current_setting('transaction_isolation') = 'read committed' THEN
            DELETE FROM outbox_adopt_forwarded
            WHERE row_key = ANY (ARRAY(
                SELECT f.row_key FROM outbox_adopt_forwarded AS f
                WHERE f.recorded_at < now() - interval '30 days'
                ORDER BY f.recorded_at LIMIT 10 FOR UPDATE SKIP LOCKED));
        END IF;
    END IF;
    RETURN false;
END
$$;

-- The owner of the outbox adopts tables, even if an administrator runs this migration.
DO $$
DECLARE
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    object text;
BEGIN
    FOREACH object IN ARRAY ARRAY[
        'TABLE outbox_adopt_forwarded', 'TABLE outbox_adopt_dropped', 'FUNCTION outbox_adopt_map',
        'FUNCTION outbox_adopt_lock', 'FUNCTION outbox_adopt_row', 'FUNCTION outbox_adopt_is_new']
    LOOP
        EXECUTE format('ALTER %s OWNER TO %s', object, owner);
        EXECUTE format('REVOKE ALL ON %s FROM PUBLIC', object);
    END LOOP;
END
$$;
