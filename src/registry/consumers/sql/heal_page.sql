-- Called by consumers::healing::comparison. The $4 done messages after ($2, $3), and whether consumer $1 should have each.
-- Locks nothing.
-- Zero rows: no later message is done.
--
-- It should have what was sent to it since its start, unless that is owed anyway. A dispatcher with the previous
-- route can finish messages after that start, and only a declared consumer got those. A debt from an earlier
-- comparison of the same suspension does not count as owed, so that each comparison finds the whole loss.
-- Before the time $5, only the messages of the resends $6 count.
SELECT m.id AS "id!", m.aggregate_id AS "aggregate_id!", m.event_type AS "event_type!", m.done_at AS "done_at!",
       m.skip_reason IS NULL AND m.headers ->> 'outbox:body' IS DISTINCT FROM 'erased'
           AND (m.done_at >= $5::timestamptz OR EXISTS (
                    SELECT FROM outbox_resend_item AS i
                    WHERE i.message_id = m.id AND i.resend_id = ANY ($6::bigint[]) OFFSET 0))
           -- It was stored once, and the inbox would apply it again (P10).
           AND (SELECT a.message_id FROM outbox_applied AS a WHERE a.message_id = m.id) IS NULL
           AND coalesce(route.is_meant AND route.is_unlisted IS NOT TRUE, false)
           AND (debt.owed_at <> c.suspected_at) IS NOT TRUE AS "is_expected!"
FROM (SELECT * FROM outbox AS o
      WHERE o.status = 'done' AND (o.done_at, o.id) > ($2::timestamptz, $3::bigint)
      ORDER BY o.done_at, o.id
      LIMIT $4::bigint) AS m
JOIN outbox_direct_consumer AS c ON c.id = $1::integer
CROSS JOIN LATERAL (
    SELECT bool_or(r.since <= CASE WHEN r.is_declared OR c.inbox = ANY (string_to_array(m.queue, '+'))
                                   THEN m.done_at ELSE m.first_tried_at END) AS is_meant,
           bool_or((m.done_at, m.id) > (r.unlisted_since, r.unlisted_after)) AS is_unlisted
    FROM outbox_direct_route AS r
    WHERE r.consumer_id = c.id AND r.aggregate_type IN ('', m.aggregate_type)) AS route
LEFT JOIN LATERAL (
    SELECT d.owed_at FROM outbox_debt AS d
    WHERE (d.consumer_id, d.aggregate_id, d.message_id) = (c.id, m.aggregate_id, m.id)
    LIMIT 1) AS debt ON true
ORDER BY m.done_at, m.id
