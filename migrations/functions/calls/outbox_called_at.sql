-- Every try may have reached the provider, unless outbox_call notes that it has not. So a kill needs no trace, and
-- neither does a try by a function that knows nothing of that table.
--
-- `was_tried` says whether the message had a first try before its present lease.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_called_at(wanted bigint, was_tried boolean) RETURNS timestamptz
LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
DECLARE
    message record;
    noted outbox_call;
    called_at timestamptz;
BEGIN
    SELECT o.created_at, o.first_tried_at,
           CASE WHEN o.headers ? 'outbox:source' THEN (o.headers ->> 'outbox:time')::timestamptz
                ELSE greatest(o.created_at, o.scheduled_at) END AS enqueued_at
    INTO message FROM outbox AS o WHERE o.id = wanted;

    SELECT * INTO noted FROM outbox_call AS c WHERE c.message_id = wanted;
    IF NOT FOUND THEN
        called_at := least(
            CASE WHEN was_tried THEN message.first_tried_at END,
            (SELECT f.failed_at FROM outbox_failure AS f WHERE (f.message_id, f.number) = (wanted, 1)));
    ELSIF outbox_failed_tries(wanted) > noted.noted_tries THEN
        called_at := coalesce(noted.called_at, noted.noted_at);
    ELSE
        called_at := noted.called_at;
    END IF;

    -- Lost commits may have held a try. It began after the backup, and after the message was enqueued.
    RETURN coalesce(called_at, (
        SELECT min(greatest(r.backup_time, message.enqueued_at))
        FROM outbox_restore AS r
        WHERE message.enqueued_at < r.noted_at AND message.created_at <= r.arrives_until
          AND r.noted_at > coalesce(noted.noted_at, '-infinity')));
END
$$;

COMMENT ON FUNCTION outbox_called_at IS
    'Internal: when the first call of a message began that may have reached its provider, or NULL';
