-- Called by inspect::calls. Those of the messages $1 whose call has succeeded, or whose idempotency key has expired.
-- Locks nothing.
-- Zero rows: there is none.
SELECT m.id AS "id!", c.called_at, c.answered_at, c.is_supplied AS "is_supplied!"
FROM unnest($1::bigint[]) AS m (id)
CROSS JOIN LATERAL (
    SELECT c.called_at, c.answered_at, c.is_supplied, c.is_key_expired
    FROM outbox_call AS c WHERE c.message_id = m.id LIMIT 1) AS c
WHERE c.answered_at IS NOT NULL OR c.is_key_expired
