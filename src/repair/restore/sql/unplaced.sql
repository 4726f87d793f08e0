-- Called by restore::placement. How many aggregates still wait, although they lack no message.
-- Locks nothing.
-- Never zero rows: always one.
SELECT count(*) AS "aggregates!"
FROM outbox_wait AS w
WHERE NOT EXISTS (SELECT FROM outbox_absent AS a WHERE a.aggregate_id = w.aggregate_id AND a.state = 'awaited')
