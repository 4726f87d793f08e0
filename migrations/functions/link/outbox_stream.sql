-- A subscription can filter on each of the three. PostgreSQL inlines this function.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_stream(source text, aggregate_type text, event_type text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT left(source || ' ' || aggregate_type || ' ' || event_type, 400)
$$;

COMMENT ON FUNCTION outbox_stream IS
    'Internal: names the messages that a topic''s filter on types lets through together';
