-- Called by resend::resend_items. Up to $5 items of the resend $1 with the result $2, after ($3, $4).
-- Locks nothing.
-- Zero rows: the end was reached.
SELECT i.aggregate_id AS "aggregate_id!", i.message_id AS "id!"
FROM outbox_resend_item AS i
WHERE i.resend_id = $1::bigint AND i.result = $2::text AND i.aggregate_id <> ''
  AND (i.aggregate_id, i.message_id) > ($3::text, $4::bigint)
ORDER BY i.aggregate_id, i.message_id
LIMIT $5::bigint
