-- The digest omits what differs in every replay: the id, also in an unordered message's aggregate
-- id, the time, the trace context, and the headers that a tracer, a replicator or SNS has added.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_replay_digest(message outbox_incoming, key uuid) RETURNS bytea
LANGUAGE plpgsql AS $$
DECLARE
    suffix CONSTANT text := '#' || message.producer_id;
BEGIN
    RETURN sha256(convert_to(jsonb_build_array(
        key, message.aggregate_type, message.event_type, message.payload,
        CASE WHEN right(message.aggregate_id, length(suffix)) = suffix
             THEN left(message.aggregate_id, 1 - length(suffix)) ELSE message.aggregate_id END,
        (SELECT jsonb_object_agg(h.name, h.value) FROM jsonb_each(message.headers) AS h (name, value)
         WHERE lower(h.name COLLATE "C") NOT IN ('outbox-cause', 'traceparent', 'tracestate')
           AND h.name <> 'Replayed'
           AND (message.kafka -> 'added' ? h.name) IS NOT TRUE
           AND NOT starts_with(h.name, 'outbox:')))::text, getdatabaseencoding()));
END
$$;

COMMENT ON FUNCTION outbox_replay_digest IS
    'Internal: what a message has in common with its replays';
