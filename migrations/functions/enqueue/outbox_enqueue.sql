-- The guard row of a new aggregate is uncommitted while it is held, so no other session can
-- read its key. Therefore a producer shows the key in its application_name while it takes the
-- guard, as `guard: KEY | NAME`, and src/inspect/sql/guard_waits.sql reads it there.
--
-- The cast to `name` cuts the text to 63 bytes, for which set_config would send a notice. The
-- assignments to `setting` cost less than PERFORM, and these few lines less than a function call.
--
-- Execute: producer
CREATE OR REPLACE FUNCTION outbox_enqueue(
    aggregate_type text, aggregate_id text, event_type text, payload jsonb,
    headers jsonb DEFAULT '{}', available_at timestamptz DEFAULT now(), ordered boolean DEFAULT true)
RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER AS $$
#variable_conflict use_column
DECLARE
    body CONSTANT text COLLATE "C" := payload;
    refusal text;
    new_id bigint;
    application name;
    setting text;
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
    IF ordered THEN
        application := current_setting('application_name');
        setting := set_config('application_name',
            ('guard: ' || aggregate_id || ' | ' || application::text)::name, true);
        IF current_setting('lock_timeout') = '0' THEN
            INSERT INTO outbox_guard (aggregate_id) VALUES (outbox_enqueue.aggregate_id)
            ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
        ELSE
            PERFORM outbox_guard_in_time(aggregate_id);
        END IF;
        setting := set_config('application_name', application, true);
    END IF;
    setting := set_config('outbox.guarded', 'on', true);
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at,
                        ordered)
    VALUES (outbox_enqueue.aggregate_type, outbox_enqueue.aggregate_id, outbox_enqueue.event_type,
            outbox_enqueue.payload, outbox_enqueue.headers, outbox_enqueue.available_at,
            outbox_enqueue.ordered)
    RETURNING id INTO new_id;
    setting := set_config('outbox.guarded', '', true);
    RETURN new_id;
END
$$;

COMMENT ON FUNCTION outbox_enqueue IS
    'Writes one message in the transaction of the caller, after the checks and under the order guard; returns its id. Runs with the rights of its owner: grant EXECUTE to producers';
