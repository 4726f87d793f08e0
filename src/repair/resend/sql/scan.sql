-- Called by resend::scan. Describes the done messages among $1.
-- Locks nothing.
-- Zero rows: they were purged meanwhile.
SELECT o.id AS "id!", o.aggregate_id AS "aggregate_id!", o.aggregate_type AS "aggregate_type!",
       o.event_type AS "event_type!", o.created_at AS "created_at!",
       -- An outbox has no records: its consumers applied a message soon after it was sent.
       coalesce((SELECT a.applied_at FROM outbox_applied AS a WHERE a.message_id = o.id), o.done_at) AS "applied_at!",
       -- In an inbox, the suffix of an unordered message is its producer's id.
       CASE WHEN NOT o.ordered
              OR split_part(o.aggregate_id, '#', -1) = split_part(o.headers ->> 'outbox:id', '-conflict-', 1)
            THEN regexp_replace(o.aggregate_id, '#[0-9]+$', '') ELSE o.aggregate_id END AS "key!"
FROM unnest($1::bigint[]) WITH ORDINALITY AS m (id, place)
CROSS JOIN LATERAL (SELECT * FROM outbox AS own WHERE own.id = m.id LIMIT 1) AS o
WHERE o.status = 'done'
ORDER BY m.place
