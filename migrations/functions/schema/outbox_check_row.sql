-- PostgreSQL parses and plans each CHECK constraint anew for every statement that writes, but
-- keeps the plans of a function. So one constraint calls a function with the rules. A violation has
-- the SQLSTATE, the message and the name of the constraint that the rule used to be.
--
-- The arguments are columns: the whole row would read a large payload at every UPDATE.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_check_row(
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

COMMENT ON FUNCTION outbox_check_row IS
    'The rules of the constraint outbox_row_valid';
