-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_is_behind_move(message outbox_incoming) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    -- A move makes ids rise across shards, also across further moves that the sender cannot know.
    RETURN EXISTS (
        SELECT FROM unnest(outbox_receive_sources(message.aggregate_id)) AS s (source)
        LEFT JOIN LATERAL (
            SELECT r.outbox_id,
                   (SELECT t.written_at FROM outbox_received_traits AS t
                    WHERE t.message_id = r.message_id) AS written_at
            FROM outbox_received AS r
            WHERE r.aggregate_id = message.aggregate_id AND r.source = s.source AND r.outbox_id > 0
            ORDER BY r.outbox_id DESC LIMIT 1) AS last ON true
        WHERE s.source <> message.source
          AND (CASE WHEN s.source = message.headers ->> 'outbox:moved-to'
                    -- The id fails after `--allow lower-ids`, the time if the clocks differ.
                    THEN last.outbox_id > message.outbox_id OR last.written_at > message.written_at
                    -- An outbox that takes no part in the move has unrelated ids.
                    ELSE last.outbox_id > message.outbox_id
                         AND coalesce(last.written_at >= message.written_at, true)
               END
               OR message.outbox_id < (SELECT e.outbox_id FROM outbox_received_expired AS e
                                 WHERE e.aggregate_id = message.aggregate_id AND e.source = s.source)));
END
$$;

COMMENT ON FUNCTION outbox_is_behind_move IS
    'Internal: whether the inbox has a message from a shard that the aggregate moved to after this message';
