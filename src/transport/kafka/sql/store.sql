-- Called by kafka::receiver::positions::store. Makes the changes $2 to positions, and stores the records $1 if it did.
-- Locks those positions, and then the guard rows of the records' keys, each in sorted order, and waits.
-- Never zero rows: always one.
WITH advanced AS MATERIALIZED (SELECT outbox_advance_positions($2::jsonb) AS is_done)
SELECT a.is_done AS "is_done!", r.stored AS "stored!", r.duplicates AS "duplicates!", r.gated AS "gated!"
FROM advanced AS a
CROSS JOIN LATERAL outbox_receive(CASE WHEN a.is_done THEN $1::text ELSE '[]' END) AS r
