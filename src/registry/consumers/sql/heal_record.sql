-- Called by consumers::healing::record. What the outbox knows of the server of the inbox $1.
-- Locks nothing.
-- Zero rows: the inbox is not recorded.
--
-- Dispatchers before 0.8.0 note only the watermark, which the server has answered too.
SELECT c.id, c.watermark_id, c.watermark, greatest(c.answered_at, c.watermark) AS answered_at,
       coalesce(c.next_key, c.server_key) AS "known_key: ServerKey",
       c.former_key AS "former_key: ServerKey", c.suspected_at, c.waits_for AS "waits_for: Wait", c.behind_since,
       outbox_inbox_is_held(c.inbox) AS "is_held!", now() AS "read_at!", pg_postmaster_start_time() AS "read_on!"
FROM outbox_direct_consumer AS c
WHERE c.inbox = $1::text
