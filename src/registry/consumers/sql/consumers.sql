-- Called by consumers::recorded. Each aggregate type of each recorded consumer, by name.
-- Locks nothing.
-- Zero rows: no dispatcher has a direct route, and no operator has added a consumer.
SELECT c.id, c.inbox, c.next_name, c.former_name, c.inbox_source, c.behind_since, c.trouble,
       c.watermark_id, c.suspected_at, c.waits_for AS "waits_for: Wait", c.healed_messages, c.healed_at,
       outbox_inbox_is_held(c.inbox) AS "is_held!", nullif(r.aggregate_type, '') AS aggregate_type,
       nullif(r.since, '-infinity') AS since, r.is_declared, r.is_routed
FROM outbox_direct_consumer AS c
JOIN outbox_direct_route AS r ON r.consumer_id = c.id
ORDER BY c.inbox, r.aggregate_type
