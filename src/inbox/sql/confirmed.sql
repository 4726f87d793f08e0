-- Called by inbox::confirmed. Those of the messages $1 that have a record and no noted response.
-- Locks nothing. It is the usual case of compare.sql, at half the cost.
-- A message that is missing from the result needs that statement.
SELECT a.message_id AS "id!"
FROM outbox_applied AS a
WHERE a.message_id = ANY ($1::bigint[])
  AND (SELECT s.kind FROM outbox_response AS s WHERE s.message_id = a.message_id LIMIT 1) IS NULL
