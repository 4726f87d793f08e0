-- A day's messages in the outbox `public` and the inbox `billing`, during an incident. The setting bench.size is the
-- number of messages that both have finished. benches/README.md describes the rest.
SET session_replication_role = replica;
SET maintenance_work_mem = '512MB';

CREATE TEMPORARY TABLE message AS
WITH bench AS (SELECT current_setting('bench.size')::integer AS size),
planned AS (
    -- Every tenth message is of one long aggregate. The others have five each, which lie far apart.
    SELECT now() - interval '24 hours' + n * (interval '23 hours 45 minutes' / size) AS at,
           CASE WHEN n % 10 = 0 THEN 'long' ELSE md5((n / 10000 * 2000 + n % 2000)::text)::uuid::text END AS aggregate_id,
           'done' AS in_outbox, 'done' AS in_inbox
    FROM bench, generate_series(0, size - 1) AS n
    UNION ALL
    SELECT now() - interval '14 minutes' + place * interval '1 second', 'refused-' || n,
           CASE place WHEN 1 THEN 'gate' ELSE 'blocked' END, NULL
    FROM bench, generate_series(1, size / 100) AS n, generate_series(1, 3) AS place
    UNION ALL
    SELECT now() - interval '13 minutes' + place * interval '1 second', 'failed-' || n,
           'done', CASE place WHEN 1 THEN 'gate' ELSE 'blocked' END
    FROM bench, generate_series(1, size / 100) AS n, generate_series(1, 3) AS place
    UNION ALL
    SELECT now() - interval '12 minutes' + place * interval '1 second', 'lost-' || n, 'done', NULL
    FROM bench, generate_series(1, size / 1000) AS n, generate_series(1, 2) AS place
)
SELECT 1700000000000000 + row_number() OVER (ORDER BY at, aggregate_id) AS id, planned.*,
       jsonb_build_object('note', repeat(md5(at::text), 12)) AS payload
FROM planned
ORDER BY 1;

UPDATE outbox_identity SET source = 'shop';
INSERT INTO outbox_source_period (source, started_at, ends_at) VALUES ('shop', now() - interval '2 days', now());

INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, created_at, available_at, status, parked,
                    attempts, first_tried_at, done_at, done_below, queue, broker_sequence)
OVERRIDING SYSTEM VALUE
SELECT id, 'order', aggregate_id, 'OrderPaid', payload, at, at, coalesce(sent.status, 'pending'), in_outbox = 'blocked',
       count, sent.at_time, sent.at_time, sent.bound, sent.queue, sent.bound
FROM message
LEFT JOIN LATERAL (SELECT 'done' AS status, at AS at_time, id AS bound, 'orders.fifo' AS queue
                   WHERE in_outbox = 'done') AS sent ON true
CROSS JOIN LATERAL (SELECT (in_outbox <> 'blocked')::integer) AS attempts (count);

INSERT INTO billing.outbox (id, aggregate_type, aggregate_id, event_type, payload, headers, created_at, available_at,
                            status, parked, attempts, first_tried_at, done_at, done_below, queue)
OVERRIDING SYSTEM VALUE
SELECT id, 'order', aggregate_id, 'OrderPaid', to_jsonb(payload::text),
       jsonb_build_object('outbox:body', 'text', 'outbox:source', 'shop', 'outbox:id', id::text), at, at,
       coalesce(handled.status, 'pending'), in_inbox = 'blocked', (in_inbox <> 'blocked')::integer,
       handled.at_time, handled.at_time, handled.bound, handled.queue
FROM message
LEFT JOIN LATERAL (SELECT 'done' AS status, at AS at_time, id AS bound, 'handler' AS queue
                   WHERE in_inbox = 'done') AS handled ON true
WHERE in_inbox IS NOT NULL;

INSERT INTO billing.outbox_received (message_id, received_at, outbox_id, source, producer_id, aggregate_id, digest)
SELECT id, at, id, 'shop', id, aggregate_id, sha256(id::text::bytea) FROM message WHERE in_inbox IS NOT NULL;
INSERT INTO billing.outbox_received_traits (message_id, written_at, body_hash, is_foreign)
SELECT id, at, hashtextextended(payload::text, 0), false FROM message WHERE in_inbox IS NOT NULL;
INSERT INTO billing.outbox_applied (message_id, applied_at, revision, aggregate_id)
SELECT id, at, 0, aggregate_id FROM message WHERE in_inbox = 'done';
INSERT INTO billing.outbox_applied_last (aggregate_id, message_id)
SELECT aggregate_id, max(id) FROM message WHERE in_inbox = 'done' GROUP BY aggregate_id;
INSERT INTO billing.outbox_reading (queue, stream, since) VALUES ('orders.fifo', '', now() - interval '2 days');

INSERT INTO outbox_audit (answered_at, answered_by, action, kind, name, aggregate_id, before, after)
SELECT at, 'operator', 'retry', 'message', id, aggregate_id, '{"status": "dead"}', '{"status": "pending"}'
FROM message WHERE in_inbox = 'done' AND id % 11 = 0;
INSERT INTO outbox_hold (kind, name, reason, held_by)
SELECT 'aggregate', 'held-' || n, 'under review', 'operator'
FROM generate_series(1, current_setting('bench.size')::integer / 1000) AS n;

-- The triggers record the failures, and the inbox itself notices what it lacks.
RESET session_replication_role;

UPDATE outbox
SET status = 'dead', died_at = now(), newest_at_death = 0, first_tried_at = created_at,
    last_error = 'SQS refused the attribute "a' || id || '"'
WHERE id IN (SELECT id FROM message WHERE in_outbox = 'gate');
UPDATE billing.outbox
SET status = 'dead', died_at = now(), newest_at_death = 0, first_tried_at = created_at,
    last_error = 'no tax rate for ' || id
WHERE id IN (SELECT id FROM message WHERE in_inbox = 'gate');

SELECT billing.outbox_receive(json_agg(json_build_object(
    'messageId', second.id::text, 'body', second.payload::text, 'eventSourceARN', 'arn:aws:sqs:::orders.fifo',
    'attributes', json_build_object('MessageGroupId', second.aggregate_id),
    'messageAttributes', json_build_object(
        'aggregate-type', json_build_object('stringValue', 'order'),
        'event-type', json_build_object('stringValue', 'OrderPaid'),
        'outbox-id', json_build_object('stringValue', second.id::text),
        'outbox-link', json_build_object('stringValue', format(
            'shop-%s queue - %s %s', second.id, first.id, (extract(epoch FROM first.at) * 1000000)::bigint)))))::text)
FROM message AS first
JOIN message AS second ON second.aggregate_id = first.aggregate_id AND second.id > first.id
WHERE first.aggregate_id LIKE 'lost-%'
GROUP BY first.id / 10;
