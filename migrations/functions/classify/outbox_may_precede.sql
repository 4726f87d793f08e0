-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_may_precede(
    message outbox_incoming, later_id bigint, later_row bigint, written_by timestamptz)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    own_last bigint;
BEGIN
    IF message.written_at > written_by THEN
        RETURN false;
    ELSIF message.written_at IS NULL THEN
        -- Without a time, nothing else would end the gates of an outbox whose ids are lower. So an
        -- operator who admits one of them decides for the rest.
        SELECT r.message_id INTO own_last FROM outbox_received AS r
        WHERE r.aggregate_id = message.aggregate_id AND r.source = message.source AND r.outbox_id > 0
        ORDER BY r.outbox_id DESC LIMIT 1;
        IF own_last > later_row AND NOT EXISTS (
            SELECT FROM outbox AS o
            WHERE o.id = own_last AND (o.status = 'dead' OR o.skip_reason IS NOT NULL))
        THEN
            RETURN false;
        END IF;
    END IF;
    -- It is attributed to the source that has the nearest id.
    RETURN NOT EXISTS (
        SELECT FROM unnest(outbox_receive_sources(message.aggregate_id)) AS s (source)
        CROSS JOIN LATERAL (
            (SELECT FROM outbox_received AS r
             WHERE r.aggregate_id = message.aggregate_id AND r.source = s.source
               AND r.outbox_id > message.outbox_id AND r.outbox_id < 2 * later_id - message.outbox_id
             LIMIT 1)
            UNION ALL
            SELECT FROM outbox_received_expired AS e
            WHERE e.aggregate_id = message.aggregate_id AND e.source = s.source
              AND e.outbox_id > message.outbox_id
              AND e.outbox_id < 2 * later_id - message.outbox_id) AS nearer
        WHERE s.source NOT IN (message.source, 'outbox:unknown'));
END
$$;

COMMENT ON FUNCTION outbox_may_precede IS
    'Internal: whether a record that has a higher id and no source may be from the outbox of this message';
