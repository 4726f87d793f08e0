-- A message without a link loses its source in a dead-letter queue. If its successor has named it, that shows the
-- source, and so its place in the order.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_recall_sources(messages outbox_incoming[]) RETURNS outbox_incoming[]
LANGUAGE plpgsql AS $$
DECLARE
    message outbox_incoming;
BEGIN
    FOR place IN 1 .. cardinality(messages) LOOP
        message := messages[place];
        CONTINUE WHEN message.source <> 'outbox:unknown';

        SELECT a.source INTO message.source FROM outbox_absent AS a
        WHERE a.aggregate_id = message.aggregate_id AND a.outbox_id = message.outbox_id AND a.state = 'awaited'
        LIMIT 1;
        IF FOUND THEN
            message.headers := message.headers || jsonb_build_object('outbox:source', message.source);
            messages[place] := message;
        END IF;
    END LOOP;
    RETURN messages;
END
$$;

COMMENT ON FUNCTION outbox_recall_sources IS
    'Internal: returns the messages, and gives each awaited one that has lost its source that of its successor';
