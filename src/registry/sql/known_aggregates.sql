-- Called by registry::known. The aggregates right before and after each of $1, and these themselves if they are there: of those with messages, and of those that were enqueued to and not purged since.
-- Locks nothing.
-- Zero rows: there is none.
SELECT DISTINCT near.aggregate_id AS "name!"
FROM unnest($1::text[]) AS wanted (name)
CROSS JOIN LATERAL (
    (SELECT g.aggregate_id FROM outbox_guard AS g WHERE g.aggregate_id >= wanted.name ORDER BY g.aggregate_id LIMIT 5)
    UNION ALL
    (SELECT g.aggregate_id FROM outbox_guard AS g WHERE g.aggregate_id < wanted.name ORDER BY g.aggregate_id DESC LIMIT 5)
    UNION ALL
    (SELECT o.aggregate_id
     FROM outbox AS o
     WHERE o.aggregate_id >= wanted.name AND o.status IN ('pending', 'processing', 'dead')
     ORDER BY o.aggregate_id, o.id
     LIMIT 5)
    UNION ALL
    (SELECT o.aggregate_id
     FROM outbox AS o
     WHERE o.aggregate_id < wanted.name AND o.status IN ('pending', 'processing', 'dead')
     ORDER BY o.aggregate_id DESC, o.id DESC
     LIMIT 5)
    UNION ALL
    -- Not every aggregate has a row in outbox_guard, which can be emptied at any time.
    (SELECT o.aggregate_id
     FROM outbox AS o
     WHERE o.aggregate_id >= wanted.name AND o.status LIKE 'done'
     ORDER BY o.aggregate_id, o.id
     LIMIT 5)
) AS near
