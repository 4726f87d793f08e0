-- `troubles` says why each inbox has not taken the messages. It is NULL for one that was not tried.
--
-- Execute: dispatcher, operator
CREATE OR REPLACE FUNCTION outbox_owe(
    inboxes text[], troubles text[], aggregate_ids text[], message_ids bigint[], source_name text)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    missed record;
    consumer integer;
BEGIN
    -- The caller's lane continues after the commit, and no crash may take the debts back (P12).
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    FOR missed IN SELECT * FROM unnest(inboxes, troubles) AS m (inbox, trouble) ORDER BY m.inbox COLLATE "C" LOOP
        consumer := outbox_fall_behind(missed.inbox);
        UPDATE outbox_direct_consumer AS c SET trouble = missed.trouble
        WHERE c.id = consumer AND c.trouble IS NULL AND missed.trouble IS NOT NULL;
        INSERT INTO outbox_debt (consumer_id, aggregate_id, message_id, source)
        SELECT consumer, m.aggregate_id, m.id, source_name
        FROM unnest(aggregate_ids, message_ids) AS m (aggregate_id, id)
        ORDER BY m.aggregate_id COLLATE "C", m.id
        ON CONFLICT DO NOTHING;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_owe IS 'Internal: records that these inboxes are owed these messages';
