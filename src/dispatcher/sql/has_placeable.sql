-- Called by tasks::placing. Whether an aggregate still waits, although it lacks no message.
-- Locks nothing.
-- Never zero rows: always one.
SELECT EXISTS (
    SELECT FROM outbox_wait AS w
    WHERE NOT EXISTS (SELECT FROM outbox_absent AS a WHERE a.aggregate_id = w.aggregate_id AND a.state = 'awaited')
) AS "has_placeable!"
