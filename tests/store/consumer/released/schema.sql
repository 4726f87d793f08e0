-- What a consumer needs in its own database: the table of its marks, and the function that compares and raises one. Run by
-- `outbox migrate --consumer`, or copy it into your own migrations. Safe to repeat. PostgreSQL 15 to 18.

-- One at a time: what two create at once is an error for one of them.
DO $$
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended('outbox consumer', 0));
END
$$;

-- The high-water marks of a consumer, in its own database: one row an aggregate, whatever number of messages it had.
CREATE TABLE IF NOT EXISTS outbox_consumed (
    aggregate_id text   COLLATE "C" NOT NULL,
    last_id      bigint NOT NULL,

    CONSTRAINT outbox_consumed_pkey PRIMARY KEY (aggregate_id)
);

COMMENT ON TABLE outbox_consumed IS 'The highest outbox id applied of each aggregate (message group)';

CREATE OR REPLACE FUNCTION outbox_consume(aggregate_id text, id bigint) RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER AS $$
#variable_conflict use_column
BEGIN
    IF outbox_consume.aggregate_id IS NULL THEN
        RAISE EXCEPTION 'aggregate_id is null: ask SQS for the system attribute MessageGroupId of each message, and give that'
            USING ERRCODE = 'null_value_not_allowed';
    END IF;
    IF outbox_consume.id IS NULL THEN
        RAISE EXCEPTION 'id is null: ask SQS for the message attribute outbox-id of each message, and give that'
            USING ERRCODE = 'null_value_not_allowed';
    END IF;
    INSERT INTO outbox_consumed AS c (aggregate_id, last_id) VALUES (outbox_consume.aggregate_id, outbox_consume.id)
    ON CONFLICT (aggregate_id) DO UPDATE SET last_id = excluded.last_id WHERE c.last_id < excluded.last_id;
    RETURN FOUND;
END
$$;

COMMENT ON FUNCTION outbox_consume IS 'Whether a message is to be applied: true once for each message of an aggregate in order, false for a duplicate. Call it in the transaction of the change. Runs with the rights of its owner: grant EXECUTE to consumers';

-- It writes with the rights of its owner, so nobody may call it who was not given that.
REVOKE ALL ON FUNCTION outbox_consume FROM PUBLIC;

-- It finds the table beside it, whatever the caller's search_path or temporary tables are.
DO $$
BEGIN
    EXECUTE format('ALTER FUNCTION outbox_consume SET search_path = %I, pg_temp', current_schema());
END
$$;
