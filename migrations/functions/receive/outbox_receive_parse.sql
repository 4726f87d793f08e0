-- The source of another producer's Kafka record is its topic. A message's link is returned in the header
-- outbox:link, behind the name of its queue.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_parse(
    original text, OUT source text, OUT producer_id text, OUT outbox_id bigint,
    OUT deduplication_id text, OUT aggregate_id text, OUT aggregate_type text, OUT event_type text,
    OUT payload jsonb, OUT headers jsonb, OUT digest bytea, OUT is_escaped boolean)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    parsed record := outbox_receive_json(original);
    message CONSTANT jsonb := parsed.value;
    attributes jsonb := nullif(message -> 'messageAttributes', '{}');
    binaries text[];
    name text;
    written text;
    moved_to text;
    link text COLLATE "C";
BEGIN
    is_escaped := parsed.is_escaped;
    payload := message -> 'body';
    producer_id := message ->> 'messageId';
    IF (jsonb_typeof(payload) = 'string' AND length(producer_id) BETWEEN 1 AND 128) IS NOT TRUE THEN
        RAISE EXCEPTION 'a record has no messageId or no body: pass the Records of an SQS event '
            'unchanged' USING ERRCODE = 'invalid_parameter_value';
    END IF;
    source := coalesce('kafka:' || left(message ->> 'kafkaTopic', 256),
                       concat('sqs:', left(split_part(message ->> 'eventSourceARN', ':', -1), 256)));
    deduplication_id := message #>> '{attributes,MessageDeduplicationId}';
    headers := '{}';

    -- SNS puts the sender's attributes inside its envelope, so a message that has some is not one.
    IF (CASE jsonb_typeof(attributes) WHEN 'object' THEN attributes - 'Replayed' = '{}' ELSE true END)
        AND payload #>> '{}' LIKE '%"TopicArn"%'
    THEN
        parsed := outbox_receive_json(payload #>> '{}');
        -- SNS writes only strings. As text, a number such as 1e99999 would be too large to store.
        IF parsed.value @> '{"Type": "Notification"}' AND parsed.value ?& '{Timestamp,UnsubscribeURL}'
            AND parsed.value @? 'strict $ ? (@.TopicArn.type() == "string"
                && @.MessageId.type() == "string" && @.Message.type() == "string")'
            AND coalesce(jsonb_typeof(parsed.value -> 'Subject'), 'null') IN ('string', 'null')
            AND (parsed.value @? 'strict $.MessageAttributes.* ? (@.type() != "object"
                || @.*.type() != "string")') IS NOT TRUE
            AND parsed.value ->> 'TopicArn' LIKE 'arn:%:sns:%'
            AND length(parsed.value ->> 'MessageId') BETWEEN 1 AND 128
        THEN
            is_escaped := is_escaped OR parsed.is_escaped;
            source := 'sns:' || left(split_part(parsed.value ->> 'TopicArn', ':', -1), 256);
            producer_id := parsed.value ->> 'MessageId';
            payload := parsed.value -> 'Message';
            attributes := nullif(parsed.value -> 'MessageAttributes', '{}');
            headers := jsonb_strip_nulls(jsonb_build_object('Subject', parsed.value ->> 'Subject'));
        END IF;
    END IF;
    IF jsonb_typeof(attributes) = 'object' THEN
        SELECT headers || jsonb_object_agg(
                   CASE WHEN starts_with(a.key, 'outbox:') THEN 'x-' || a.key ELSE a.key END,
                   coalesce(a.value ->> 'stringValue', a.value ->> 'binaryValue',
                            a.value ->> 'Value', a.value #>> '{}', '')),
               array_agg(a.key) FILTER (
                   WHERE coalesce(a.value ->> 'dataType', a.value ->> 'Type') = 'Binary'
                     AND NOT starts_with(a.key, 'outbox:'))
        INTO headers, binaries
        FROM jsonb_each(attributes) AS a;
    END IF;

    IF headers ->> 'outbox-id' ~ '^[1-9][0-9]*$' AND length(headers ->> 'outbox-id') <= 18 THEN
        producer_id := headers ->> 'outbox-id';
        outbox_id := producer_id;
        headers := headers - 'outbox-id';
        -- A dead-letter queue replaces the deduplication id.
        source := CASE
            WHEN deduplication_id LIKE '_%-' || producer_id AND length(deduplication_id) <= 128
            THEN left(deduplication_id, -length(producer_id) - 1) ELSE 'outbox:unknown' END;
        -- Only a resend adds this attribute, so it is not part of the digest.
        moved_to := headers ->> 'outbox-moved-to';
        headers := headers - 'outbox-moved-to';
        -- A link differs between two sends, so it is not part of the digest either. One that names another
        -- message was copied from that, and is an ordinary header.
        link := headers ->> 'outbox-link';
        IF link ~ '^[!-~]+-[0-9]+ (?:queue|topic|run|skip) [!-~]+(?: [1-9][0-9]* [0-9]+(?: [!-~]+)*)?$'
            AND length(link) <= 1024
            AND split_part(split_part(link, ' ', 1), '-', -1) = producer_id
            AND length(split_part(link, ' ', 4)) <= 18 AND length(split_part(link, ' ', 5)) <= 17
            -- Padded, they compare as numbers do.
            AND lpad(split_part(link, ' ', 4), 18) < lpad(producer_id, 18)
        THEN
            headers := headers - 'outbox-link';
            source := left(split_part(link, ' ', 1), -length(producer_id) - 1);
            IF strpos(source, '%') > 0 THEN
                source := outbox_percent_decode(source);
            END IF;
            IF split_part(link, ' ', 3) <> '-' THEN
                headers := jsonb_build_object('created-at', split_part(link, ' ', 3)) || headers;
            END IF;
        ELSE
            link := NULL;
        END IF;
        -- With --sns-safe-attributes, an outbox sends some text as Binary.
        FOREACH name IN ARRAY coalesce(binaries, '{}') LOOP
            BEGIN
                headers := headers || jsonb_strip_nulls(jsonb_build_object(
                    name, convert_from(decode(headers ->> name, 'base64'), 'UTF8')));
            EXCEPTION WHEN data_exception THEN
                is_escaped := true;
            END;
        END LOOP;
    END IF;
    -- The trace context can differ between two sends of one message, and SNS adds Replayed to one from its archive.
    digest := sha256(convert_to((headers - '{traceparent,tracestate,Replayed}'::text[])::text
                                || (payload #>> '{}'), getdatabaseencoding()));

    IF outbox_id IS NOT NULL AND translate(headers ->> 'created-at', '123456789', '000000000')
                                 = '0000-00-00T00:00:00.000000Z' THEN
        BEGIN
            written := to_char((headers ->> 'created-at')::timestamptz AT TIME ZONE 'UTC',
                               'YYYY-MM-DD"T"HH24:MI:SS.US"Z"');
            headers := headers - 'created-at';
        EXCEPTION WHEN data_exception THEN
            NULL;  -- It stays an ordinary header.
        END;
    ELSIF outbox_id IS NULL AND message #>> '{attributes,SentTimestamp}' ~ '^[0-9]{13}$' THEN
        written := to_char(
            to_timestamp((message #>> '{attributes,SentTimestamp}')::bigint / 1000.0)
                AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"');
    END IF;
    aggregate_type := coalesce(nullif(headers ->> 'aggregate-type', ''), 'unknown');
    event_type := coalesce(nullif(headers ->> 'event-type', ''), 'unknown');
    aggregate_id := coalesce(nullif(message #>> '{attributes,MessageGroupId}', ''),
                             'no-group:' || producer_id);
    -- Without its group, a message has no predecessor here.
    IF link IS NOT NULL AND aggregate_id <> 'no-group:' || producer_id THEN
        link := translate(left(split_part(coalesce(message ->> 'eventSourceARN', ''), ':', -1), 256), ' ', '_')
                || ' ' || link;
    ELSE
        link := NULL;
    END IF;
    IF length(aggregate_id) > 256 THEN
        aggregate_id := left(aggregate_id, 128) || '...' || md5(aggregate_id);
    END IF;
    headers := (headers - '{aggregate-type,event-type}'::text[]) || jsonb_strip_nulls(
        jsonb_build_object('outbox:body', 'text', 'outbox:source', source,
                           'outbox:id', producer_id, 'outbox:time', written,
                           'outbox:moved-to', left(moved_to, 128), 'outbox:link', link));
END
$$;

COMMENT ON FUNCTION outbox_receive_parse IS
    'Reads one record of an SQS event';
