-- An inbox applies no message whose predecessor it lacks (P10). This function runs after a batch is stored,
-- under the guards of its aggregates. It notes what they lack, and starts their waits.
--
-- A message's `link` is the name of its queue, followed by its attribute outbox-link. So its fields are:
--   1 the queue      2 SOURCE-ID      3 `queue`, `topic`, `run` or `skip`      4 the time of its creation, or `-`
--   5 the predecessor's id      6 when that was first tried, in microseconds
--   7 its aggregate type        8 its event type
--   9 its former queue          10 the time of field 6, which is then 0
-- The first message of an aggregate ends with field 4. Only a message whose route has moved to another queue has
-- the last two, and `-` stands for each type that it had no room for.
--
-- What is lacking belongs to the aggregate, and not to the message that named it. So a message that is
-- discarded, or dropped as a replay, passes its wait on to its successor.
--
-- `messages` has the whole batch, with its duplicates and its discards, which have no payload. The result is
-- false if nothing was missing before or after it.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_follow_links(messages outbox_incoming[]) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    message outbox_incoming;
    doubtful integer[];
    place integer;
    fields text[];
    sent record;
    lacking record;
BEGIN
    -- The usual message has its predecessor, nothing is awaited in its aggregate, and it is no first of its kind.
    doubtful := ARRAY(
        SELECT m.place
        FROM (SELECT (unnest(messages)).aggregate_id COLLATE "C", (unnest(messages)).source COLLATE "C",
                     (unnest(messages)).link, generate_subscripts(messages, 1) AS place) AS m
        WHERE EXISTS (SELECT FROM outbox_absent AS a
                      WHERE a.aggregate_id = m.aggregate_id AND a.state = 'awaited' OFFSET 0)
           OR m.link IS NOT NULL AND NOT EXISTS (
                  SELECT FROM outbox_reading AS r
                  WHERE r.queue = split_part(m.link, ' ', 1) COLLATE "C"
                    AND r.stream = CASE WHEN split_part(m.link, ' ', 3) <> 'topic' THEN ''
                                        ELSE outbox_stream(m.source, messages[m.place].aggregate_type,
                                                           messages[m.place].event_type) END COLLATE "C"
                  OFFSET 0)
           OR split_part(m.link, ' ', 5) <> '' AND NOT EXISTS (
                  SELECT FROM outbox_received AS r
                  WHERE r.aggregate_id = m.aggregate_id AND r.source = m.source
                    AND r.outbox_id = nullif(split_part(m.link, ' ', 5), '')::bigint OFFSET 0));
    IF doubtful = '{}' THEN
        RETURN false;
    END IF;

    -- Sorted, because a concurrent store may insert the same rows. A discarded type is not being read.
    INSERT INTO outbox_reading (queue, stream)
    SELECT DISTINCT split_part(m.link, ' ', 1),
           CASE WHEN split_part(m.link, ' ', 3) <> 'topic' THEN ''
                ELSE outbox_stream(m.source, m.aggregate_type, m.event_type) END
    FROM unnest(messages) AS m
    WHERE split_part(m.link, ' ', 3) <> 'topic' OR m.link IS NOT NULL AND m.payload IS NOT NULL
    ORDER BY 1, 2
    ON CONFLICT DO NOTHING;

    FOREACH place IN ARRAY doubtful LOOP
        message := messages[place];
        DELETE FROM outbox_absent AS a
        WHERE (a.aggregate_id, a.source, a.outbox_id) = (message.aggregate_id, message.source, message.outbox_id)
          AND a.state = 'awaited';
        IF FOUND AND message.payload IS NULL THEN
            INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state)
            VALUES (message.aggregate_id, message.source, message.outbox_id, 'discarded');
        END IF;

        IF split_part(message.link, ' ', 5) <> '' AND outbox_lacks_predecessor(message) THEN
            fields := string_to_array(message.link, ' ');
            sent := outbox_predecessor_sent(fields);
            INSERT INTO outbox_absent (
                aggregate_id, source, outbox_id, state, event_type, is_from_topic, is_from_run, unread_queue)
            VALUES (message.aggregate_id, message.source, fields[5]::bigint, 'awaited',
                    outbox_percent_decode(nullif(fields[8], '-')), fields[3] = 'topic', fields[3] = 'run',
                    (SELECT r.queue FROM outbox_reading AS r
                     WHERE r.queue = nullif(sent.queue, '') AND r.stream = '' AND r.since > sent.tried_at
                       AND fields[3] <> 'topic'));
        END IF;
    END LOOP;

    FOR lacking IN
        SELECT arrived.aggregate_id, arrived.source, first.outbox_id
        FROM (SELECT DISTINCT messages[d.place].aggregate_id COLLATE "C", messages[d.place].source COLLATE "C"
              FROM unnest(doubtful) AS d (place)) AS arrived (aggregate_id, source)
        CROSS JOIN LATERAL (
            SELECT a.outbox_id FROM outbox_absent AS a
            WHERE a.aggregate_id = arrived.aggregate_id AND a.source = arrived.source AND a.state = 'awaited'
            ORDER BY a.outbox_id LIMIT 1) AS first
    LOOP
        PERFORM outbox_begin_wait(lacking.aggregate_id, lacking.source, lacking.outbox_id);
    END LOOP;
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_follow_links IS
    'Internal: notes the predecessors that the inbox lacks, and makes their successors wait';
