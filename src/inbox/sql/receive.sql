-- Called by inbox::receive. Stores the records $1, a JSON array.
-- Locks the guard rows of their groups in sorted order, and waits.
-- Never zero rows: always one.
SELECT r.stored AS "stored!", r.duplicates AS "duplicates!", r.gated AS "gated!"
FROM outbox_receive($1::text) AS r
