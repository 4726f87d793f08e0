-- A subscription may filter by aggregate type and by event type. Once a type has arrived, it is known to pass.
-- A type for which the service has a function, or which the inbox lists, has to pass: without it, the later
-- messages of its aggregate would take effect out of order (P10).
--
-- The subscription may be newer than the function or the list. So no type is expected from before the first arrival
-- through its topic. A link does not name the topic, but a message and its predecessor went to the same one.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_expected_since(
    message outbox_incoming, queue_name text, previous_aggregate_type text, previous_event_type text)
RETURNS timestamptz LANGUAGE plpgsql STABLE AS $$
DECLARE
    of_previous_aggregate_type CONSTANT text := outbox_stream(message.source, previous_aggregate_type, '');
    of_own_aggregate_type CONSTANT text := outbox_stream(message.source, message.aggregate_type, '');
    arrived record;
    handled_since timestamptz;
    listed_since timestamptz;
BEGIN
    SELECT min(r.since) AS through_topic,
           min(r.since) FILTER (WHERE starts_with(r.stream, of_previous_aggregate_type)) AS aggregate_type,
           min(r.since) FILTER (
               WHERE r.stream = outbox_stream(message.source, previous_aggregate_type, previous_event_type)) AS event_type
    INTO arrived
    FROM outbox_reading AS r
    WHERE r.queue = queue_name
      AND (starts_with(r.stream, of_previous_aggregate_type) OR starts_with(r.stream, of_own_aggregate_type));

    SELECT greatest(h.since, arrived.through_topic) INTO handled_since
    FROM outbox_handled_type AS h
    WHERE (h.aggregate_type, h.event_type) = (previous_aggregate_type, previous_event_type)
      AND arrived.through_topic IS NOT NULL;

    -- The list names no aggregate type, so it counts only for one that has arrived.
    SELECT greatest(s.since, arrived.aggregate_type) INTO listed_since
    FROM outbox_subscription AS s
    WHERE s.event_type = regexp_replace(previous_event_type COLLATE "C", '([.]v[0-9]+)+$', '')
      AND arrived.aggregate_type IS NOT NULL
      AND NOT EXISTS (SELECT FROM outbox_identity AS i WHERE previous_event_type = ANY (i.ignored_event_types));

    RETURN least(arrived.event_type, handled_since, listed_since);
END
$$;

COMMENT ON FUNCTION outbox_expected_since IS
    'Internal: from when on a topic must deliver the type of a message''s predecessor. NULL if it need not';
