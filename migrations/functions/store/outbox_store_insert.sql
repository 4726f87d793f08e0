-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_insert(messages outbox_incoming[]) RETURNS integer
LANGUAGE plpgsql AS $$
DECLARE
    gates integer := 0;
    setting text;
BEGIN
    setting := set_config('outbox.guarded', 'on', true);
    INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, headers,
                        last_error, error_code, status, died_at, newest_at_death)
    OVERRIDING SYSTEM VALUE
    SELECT m.id, m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers,
           m.last_error, m.error_code, CASE WHEN m.last_error IS NULL THEN 'pending' ELSE 'dead' END,
           CASE WHEN m.last_error IS NOT NULL THEN now() END,
           CASE WHEN m.last_error IS NOT NULL THEN 0 END
    FROM unnest(messages) AS m;
    setting := set_config('outbox.guarded', '', true);
    FOR place IN 1 .. cardinality(messages) LOOP
        gates := gates + (messages[place].last_error IS NOT NULL)::integer;
    END LOOP;
    RETURN gates;
END
$$;

COMMENT ON FUNCTION outbox_store_insert IS
    'Internal: inserts admitted messages, and returns how many of them are gates';
