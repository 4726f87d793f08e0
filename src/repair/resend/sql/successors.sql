-- Called by ResendLease::record. For each ($2, $3), its aggregate's next pending item in the resend $1.
-- Locks nothing.
-- Zero rows: all these aggregates are finished.
SELECT following.aggregate_id AS "aggregate_id!", following.message_id AS "id!"
FROM unnest($2::text[], $3::bigint[]) AS done (aggregate_id, id) CROSS JOIN LATERAL (
    SELECT i.aggregate_id, i.message_id FROM outbox_resend_item AS i
    WHERE i.resend_id = $1::bigint AND i.result = 'pending' AND i.aggregate_id <> ''
      AND (i.aggregate_id, i.message_id) > (done.aggregate_id, done.id)
    ORDER BY i.aggregate_id, i.message_id LIMIT 1) AS following
WHERE following.aggregate_id = done.aggregate_id
