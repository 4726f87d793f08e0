-- Called by ResendLease::heads. The first pending item of up to $3 aggregates after $2 in the resend $1.
-- Locks nothing.
-- Zero rows: the end was reached.
WITH RECURSIVE head (aggregate_id, id, nth) AS (
    SELECT $2::text COLLATE "C", 0::bigint, 0
    UNION ALL
    SELECT following.aggregate_id, following.message_id, h.nth + 1
    FROM head AS h CROSS JOIN LATERAL (
        SELECT i.aggregate_id, i.message_id FROM outbox_resend_item AS i
        WHERE i.resend_id = $1::bigint AND i.result = 'pending' AND i.aggregate_id <> ''
          AND i.aggregate_id > h.aggregate_id
        ORDER BY i.aggregate_id, i.message_id LIMIT 1) AS following
    WHERE h.nth < $3::bigint
)
SELECT h.aggregate_id AS "aggregate_id!", h.id AS "id!" FROM head AS h WHERE h.nth > 0 ORDER BY h.nth
