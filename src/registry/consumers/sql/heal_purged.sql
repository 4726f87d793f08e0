-- Called by consumers::healing::comparison. A time since which no sent message of consumer $1 was purged.
-- Locks nothing.
-- Never zero rows: always one. It is NULL if none was ever purged.
SELECT max(b.done_before) AS purged_before
FROM outbox_purge_bound AS b
JOIN outbox_direct_route AS r ON r.aggregate_type IN ('', b.aggregate_type)
WHERE r.consumer_id = $1::integer
