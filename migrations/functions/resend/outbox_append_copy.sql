-- In an inbox, the copy gets an id that its producer cannot use, which ends in `label`.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_append_copy(m outbox, label bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    copy_id bigint;
    setting text;
BEGIN
    IF m.ordered THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (m.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    ELSE
        -- The trigger outbox_unordered appends the new id.
        m.aggregate_id := regexp_replace(m.aggregate_id, '#[0-9]+$', '');
    END IF;
    m.headers := m.headers - 'outbox-cause' || jsonb_strip_nulls(jsonb_build_object(
        'outbox-original-id', coalesce(m.headers ->> 'outbox:id', m.id::text),
        'outbox:id', (m.headers ->> 'outbox:id') || '-again-' || label));
    setting := set_config('outbox.guarded', 'on', true);
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, ordered)
    VALUES (m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, m.ordered)
    RETURNING id INTO copy_id;
    setting := set_config('outbox.guarded', '', true);
    INSERT INTO outbox_received (message_id, source, producer_id, aggregate_id, digest)
    SELECT copy_id, r.source, m.headers ->> 'outbox:id', r.aggregate_id, r.digest
    FROM outbox_received AS r WHERE r.message_id = m.id;
    RETURN copy_id;
END
$$;

COMMENT ON FUNCTION outbox_append_copy IS
    'Internal: appends a copy of a message to its aggregate, and returns the id';
