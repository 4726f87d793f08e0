-- Called by inspect::history. What people answered to the messages with the ids $1, oldest first; the latest 100 answers to each.
-- Locks nothing.
-- Zero rows: nobody had to answer any of them.
SELECT answered.id AS "id!",
       answered.answered_at AS "answered_at!",
       answered.answered_by AS "answered_by!",
       answered.login,
       answered.action AS "action!",
       answered.kind AS "kind!",
       message.id AS "name!",
       answered.aggregate_id,
       answered.reason,
       answered.before AS "before!",
       answered.after AS "after!"
FROM unnest($1::text[]) AS message (id)
-- The entries from before a message was moved behind a late one have its former ids.
CROSS JOIN LATERAL (
    SELECT message.id
    UNION ALL
    (SELECT r.former_id::text FROM outbox_reordered AS r WHERE r.message_id = message.id::bigint LIMIT 100)
) AS audited (name)
CROSS JOIN LATERAL (
    SELECT a.id, a.answered_at, a.answered_by, a.login, a.action, a.kind, a.name, a.aggregate_id, a.reason, a.before, a.after
    FROM outbox_audit AS a
    WHERE a.kind = 'message'
      AND a.name = audited.name
    ORDER BY a.kind DESC, a.name DESC, a.id DESC
    LIMIT 100) AS answered
ORDER BY answered.id
