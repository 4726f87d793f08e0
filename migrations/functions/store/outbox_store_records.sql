-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_records(messages outbox_incoming[]) RETURNS integer
LANGUAGE plpgsql AS $$
BEGIN
    WITH traits AS (
        INSERT INTO outbox_received_traits (message_id, written_at, body_hash, type_hash, is_foreign)
        SELECT m.id, m.written_at, m.body_hash, hashtext(nullif(m.event_type, 'unknown')),
               m.outbox_id IS NULL
        FROM unnest(messages) AS m
        -- A test cleaner may have restarted the ids without emptying this table.
        ON CONFLICT (message_id) DO NOTHING
    )
    INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id, digest)
    SELECT m.id, m.outbox_id, m.source, m.producer_id, m.aggregate_id, m.digest
    FROM unnest(messages) AS m;
    RETURN cardinality(messages);
END
$$;

COMMENT ON FUNCTION outbox_store_records IS
    'Internal: writes the records by which later copies are recognized, and returns their number';
