-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_alias(message outbox_incoming, id bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO outbox_received_alias (message_id, source, producer_id)
    VALUES (id, message.kafka ->> 'source', message.kafka ->> 'alias')
    -- A test cleaner may have restarted the ids without emptying this table.
    ON CONFLICT (message_id) DO UPDATE SET source = excluded.source, producer_id = excluded.producer_id;
END
$$;

COMMENT ON FUNCTION outbox_store_alias IS
    'Internal: records the id header of an outbox''s message';
