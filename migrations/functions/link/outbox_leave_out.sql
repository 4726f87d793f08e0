-- A successor names its predecessor, so the inbox needs a note of each message that a repair does not store. Without
-- one, the aggregate would wait at its next message. As for outbox_exclude, the caller first stores the lost ones.
--
-- `discarded_types` has the unversioned type of each message that the inbox would have discarded, and NULL for any
-- other. The result is NULL, and nothing has changed, if the inbox's key is no longer `server_key`.
--
-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_leave_out(
    server_key text, sender text, aggregate_ids text[], outbox_ids bigint[], discarded_types text[])
RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    awaited bigint;
    noted_ids bigint[];
BEGIN
    IF server_key IS DISTINCT FROM outbox_inbox_key() THEN
        RETURN NULL;
    END IF;

    -- This also locks the aggregates, so none of these messages can arrive or become awaited from here on.
    awaited := outbox_exclude(sender, aggregate_ids, outbox_ids);

    WITH noted AS (
        INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state)
        SELECT m.aggregate_id, sender, m.outbox_id, CASE WHEN m.event_type IS NULL THEN 'excluded' ELSE 'discarded' END
        FROM unnest(aggregate_ids, outbox_ids, discarded_types) AS m (aggregate_id, outbox_id, event_type)
        WHERE NOT EXISTS (SELECT FROM outbox_received AS r
                          WHERE (r.aggregate_id, r.source, r.outbox_id) = (m.aggregate_id, sender, m.outbox_id))
        ON CONFLICT DO NOTHING
        RETURNING outbox_id)
    SELECT ARRAY(TABLE noted) INTO noted_ids;

    PERFORM outbox_store_discards(ARRAY(
        SELECT m.event_type FROM unnest(outbox_ids, discarded_types) AS m (outbox_id, event_type)
        WHERE m.outbox_id = ANY (noted_ids) AND m.event_type IS NOT NULL));
    RETURN awaited + cardinality(noted_ids);
END
$$;

COMMENT ON FUNCTION outbox_leave_out IS
    'For a repair: notes that the inbox goes on without these messages, and returns how many of them were open';
