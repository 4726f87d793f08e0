-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_body(payload jsonb, OUT hash bigint, OUT envelope_id text)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    body text := payload #>> '{}';
    envelope jsonb;
BEGIN
    -- An envelope is stored closed if it was given attributes, or was published again.
    FOR depth IN 1..3 LOOP
        EXIT WHEN body NOT LIKE '%"TopicArn"%';
        envelope := (outbox_receive_json(body)).value;
        EXIT WHEN (envelope @> '{"Type": "Notification"}'
                   AND jsonb_typeof(envelope -> 'Message') = 'string'
                   AND jsonb_typeof(envelope -> 'MessageId') = 'string') IS NOT TRUE;
        body := envelope ->> 'Message';
        envelope_id := envelope ->> 'MessageId';
    END LOOP;
    hash := hashtextextended(body COLLATE "C", 0);
END
$$;

COMMENT ON FUNCTION outbox_receive_body IS
    'The hash of a body without its SNS envelopes, and the id of the innermost one';
