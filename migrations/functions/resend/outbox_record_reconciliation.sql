-- The role that reconciles may write no table, so it calls this function. At most 100 results are
-- kept.
--
-- Execute: dispatcher, operator, reader
CREATE OR REPLACE FUNCTION outbox_record_reconciliation(
    consumer_name text, every interval, compared_messages bigint, different_messages bigint)
RETURNS void LANGUAGE sql SECURITY DEFINER AS $$
    DELETE FROM outbox_reconciliation AS r WHERE r.next_at < now() - interval '7 days';
    INSERT INTO outbox_reconciliation (consumer, next_at, compared, differences)
    SELECT left(consumer_name, 300), now() + every, compared_messages, different_messages
    WHERE (SELECT count(*) FROM outbox_reconciliation AS r WHERE r.consumer <> left(consumer_name, 300)) < 100
    ON CONFLICT (consumer) DO UPDATE
    SET finished_at = now(), next_at = excluded.next_at, compared = excluded.compared,
        differences = excluded.differences;
$$;
