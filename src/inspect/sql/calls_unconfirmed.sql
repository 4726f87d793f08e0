-- Called by inspect::calls. Those of the messages $1 whose call the provider may have executed, without a result.
-- Locks nothing.
-- Zero rows: there is none.
--
-- A permanent error is the provider's definite refusal, so a message that has had no other is left out.
SELECT m.id AS "id!"
FROM unnest($1::bigint[]) AS m (id)
CROSS JOIN LATERAL (SELECT o.aggregate_type, o.event_type FROM outbox AS o WHERE o.id = m.id LIMIT 1) AS o
JOIN outbox_remote_type AS t ON (t.aggregate_type, t.event_type) = (o.aggregate_type, o.event_type)
WHERE (SELECT c.answered_at FROM outbox_call AS c WHERE c.message_id = m.id) IS NULL
  AND EXISTS (SELECT FROM outbox_failure AS f WHERE f.message_id = m.id AND f.error_code IS DISTINCT FROM 'permanent')
  AND outbox_called_at(m.id, true) IS NOT NULL
ORDER BY m.id
