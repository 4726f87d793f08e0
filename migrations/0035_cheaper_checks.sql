-- The same checks at a lower cost per statement.

-- 1. PostgreSQL parses and plans each CHECK constraint anew for every statement that writes, but
-- keeps the plans of a function. So one constraint calls a function with the rules. A violation has
-- the SQLSTATE, the message and the name of the constraint that the rule used to be.
--
-- The arguments are columns: the whole row would read a large payload at every UPDATE.
CREATE FUNCTION outbox_check_row(
    id bigint, aggregate_type text, aggregate_id text, event_type text, headers jsonb,
    size_bytes integer, status text, attempts integer, lease_owner text, skip_reason text,
    created_at timestamptz, available_at timestamptz, first_tried_at timestamptz,
    lease_until timestamptz, done_at timestamptz, died_at timestamptz)
RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    violated text;
BEGIN
    violated := CASE
        WHEN aggregate_id = '' THEN 'outbox_aggregate_id_not_empty'
        WHEN aggregate_type = '' THEN 'outbox_aggregate_type_not_empty'
        WHEN attempts < 0 THEN 'outbox_attempts_not_negative'
        WHEN died_at IS NOT NULL AND status <> 'dead' THEN 'outbox_died_at_null_unless_dead'
        WHEN (status = 'done') = (done_at IS NULL) THEN 'outbox_done_at_when_done'
        WHEN event_type = '' THEN 'outbox_event_type_not_empty'
        WHEN first_tried_at < '0001-01-01 00:00+00' OR first_tried_at >= '10000-01-01 00:00+00'
        THEN 'outbox_first_tried_at_in_calendar'
        WHEN jsonb_typeof(headers) <> 'object' THEN 'outbox_headers_object'
        WHEN id <= 0 THEN 'outbox_id_positive'
        WHEN num_nulls(lease_until, lease_owner) <> CASE WHEN status = 'processing' THEN 0 ELSE 2 END
        THEN 'outbox_lease_while_processing'
        WHEN headers ->> 'outbox:body' <> 'text' AND status NOT IN ('dead', 'done')
        THEN 'outbox_placeholder_not_sent'
        WHEN size_bytes > 4194304 THEN 'outbox_size_bounded'
        WHEN skip_reason IS NOT NULL AND status <> 'done' THEN 'outbox_skipped_is_done'
        WHEN status NOT IN ('pending', 'processing', 'done', 'dead') THEN 'outbox_status_known'
        WHEN least(created_at, available_at, lease_until, done_at) < '0001-01-01 00:00+00'
          OR greatest(created_at, available_at, lease_until, done_at) >= '10000-01-01 00:00+00'
        THEN 'outbox_times_in_calendar' END;
    IF violated IS NULL THEN
        RETURN true;
    END IF;
    RAISE EXCEPTION 'new row for relation "outbox" violates check constraint "%"', violated
        USING ERRCODE = 'check_violation', TABLE = 'outbox', CONSTRAINT = violated,
              DETAIL = format('The failing row has id %s.', id);
END
$$;
COMMENT ON FUNCTION outbox_check_row IS 'The rules of the constraint outbox_row_valid';
GRANT EXECUTE ON FUNCTION outbox_check_row TO PUBLIC;

-- NOT VALID avoids a scan under the lock: the old constraints have checked the rows. If one was
-- dropped, a row that violates it would fail every claim or resolution, so it fails here instead.
DO $$
DECLARE
    violated text;
    which text;
BEGIN
    PERFORM outbox_check_row(
        id, aggregate_type, aggregate_id, event_type, headers, size_bytes, status, attempts,
        lease_owner, skip_reason, created_at, available_at, first_tried_at, lease_until, done_at,
        died_at)
    FROM outbox
    WHERE status IN ('pending', 'processing', 'dead')
      AND (SELECT count(*) < 15 FROM pg_constraint
           WHERE conrelid = 'outbox'::regclass AND contype = 'c' AND starts_with(conname, 'outbox_'));
EXCEPTION WHEN check_violation THEN
    GET STACKED DIAGNOSTICS violated = CONSTRAINT_NAME, which = PG_EXCEPTION_DETAIL;
    RAISE EXCEPTION 'message % violates the constraint %, which was dropped: correct the row with '
        'UPDATE, then migrate again', substring(which FROM '-?[0-9]+'), violated
        USING ERRCODE = 'check_violation';
END
$$;
ALTER TABLE outbox
    DROP CONSTRAINT IF EXISTS outbox_aggregate_id_not_empty,
    DROP CONSTRAINT IF EXISTS outbox_aggregate_type_not_empty,
    DROP CONSTRAINT IF EXISTS outbox_attempts_not_negative,
    DROP CONSTRAINT IF EXISTS outbox_died_at_null_unless_dead,
    DROP CONSTRAINT IF EXISTS outbox_done_at_when_done,
    DROP CONSTRAINT IF EXISTS outbox_event_type_not_empty,
    DROP CONSTRAINT IF EXISTS outbox_first_tried_at_in_calendar,
    DROP CONSTRAINT IF EXISTS outbox_headers_object,
    DROP CONSTRAINT IF EXISTS outbox_id_positive,
    DROP CONSTRAINT IF EXISTS outbox_lease_while_processing,
    DROP CONSTRAINT IF EXISTS outbox_placeholder_not_sent,
    DROP CONSTRAINT IF EXISTS outbox_size_bounded,
    DROP CONSTRAINT IF EXISTS outbox_skipped_is_done,
    DROP CONSTRAINT IF EXISTS outbox_status_known,
    DROP CONSTRAINT IF EXISTS outbox_times_in_calendar,
    ADD CONSTRAINT outbox_row_valid CHECK (outbox_check_row(
        id, aggregate_type, aggregate_id, event_type, headers, size_bytes, status, attempts,
        lease_owner, skip_reason, created_at, available_at, first_tried_at, lease_until, done_at,
        died_at)) NOT VALID;

-- 2. Most messages are plainly valid, and need not go through every rule of outbox_refusal.
CREATE OR REPLACE FUNCTION outbox_enqueue(
    aggregate_type text, aggregate_id text, event_type text, payload jsonb,
    headers jsonb DEFAULT '{}', available_at timestamptz DEFAULT now(), ordered boolean DEFAULT true)
RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER AS $$
#variable_conflict use_column
DECLARE
    body CONSTANT text COLLATE "C" := payload;
    refusal text;
    new_id bigint;
BEGIN
    IF (headers = '{}' AND octet_length(aggregate_id) <= 108
        AND (aggregate_id || ' ' || aggregate_type || ' ' || event_type) COLLATE "C"
            ~ '^[!-~]+ [!-~]+ [!-~]+$'
        AND octet_length(body || aggregate_type || event_type) < 1000000
        AND body !~ '[\uFFFE\uFFFF]') IS NOT TRUE
    THEN
        refusal := outbox_refusal(aggregate_type, aggregate_id, event_type, payload, headers, ordered);
        IF refusal IS NOT NULL THEN
            RAISE EXCEPTION '%', refusal USING ERRCODE = 'check_violation';
        END IF;
    END IF;
    IF ordered AND current_setting('lock_timeout') = '0' THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (outbox_enqueue.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    ELSIF ordered THEN
        PERFORM outbox_guard_in_time(aggregate_id);
    END IF;
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at,
                        ordered)
    VALUES (outbox_enqueue.aggregate_type, outbox_enqueue.aggregate_id, outbox_enqueue.event_type,
            outbox_enqueue.payload, outbox_enqueue.headers, outbox_enqueue.available_at,
            outbox_enqueue.ordered)
    RETURNING id INTO new_id;
    RETURN new_id;
END
$$;

DO $$
DECLARE
    owner CONSTANT regrole := (SELECT relowner FROM pg_class WHERE oid = 'outbox'::regclass);
    schema CONSTANT regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
BEGIN
    EXECUTE format('ALTER FUNCTION outbox_check_row OWNER TO %s', owner);
    EXECUTE format('ALTER FUNCTION outbox_enqueue SET search_path = %s, pg_temp', schema);
END
$$;
