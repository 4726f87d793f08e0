-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_receive(
    records text, OUT stored integer, OUT duplicates integer, OUT gated integer)
LANGUAGE plpgsql SECURITY DEFINER SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    has_kafka CONSTANT boolean := strpos(records, '"kafkaTopic"') > 0;
BEGIN
    IF (left(records, 100) ~ '^\s*\[') IS NOT TRUE THEN
        RAISE EXCEPTION 'records is not a JSON array: pass the Records of an SQS event as JSON text'
            USING ERRCODE = 'invalid_parameter_value';
    END IF;
    SELECT (s.counts).* INTO stored, duplicates, gated
    FROM (
        SELECT outbox_store(
            array_agg(m.source), array_agg(m.producer_id), array_agg(m.outbox_id),
            array_agg(m.aggregate_type), array_agg(m.aggregate_id), array_agg(m.event_type),
            array_agg(m.payload #>> '{}'), array_agg(m.headers), array_agg(m.digest),
            array_agg(m.deduplication_id), array_agg(m.is_escaped), array_agg(m.original),
            array_agg(m.kafka)) AS counts
        FROM (
            SELECT p.*, k.kafka,
                   CASE WHEN p.is_escaped OR octet_length(e.value::text) > 500000 OR k.kafka ? 'omitted'
                        THEN e.value::text END AS original
            FROM json_array_elements(records::json) WITH ORDINALITY AS e (value, place)
            CROSS JOIN LATERAL outbox_receive_parse(e.value::text) AS p
            LEFT JOIN LATERAL (SELECT j.value -> 'kafka' AS kafka FROM outbox_receive_json(e.value::text) AS j
                               WHERE has_kafka OFFSET 0) AS k ON true
            ORDER BY e.place) AS m) AS s;
END
$$;

COMMENT ON FUNCTION outbox_receive IS
    'Stores the Records of an SQS event in this inbox. Delete them from the queue after the commit';
