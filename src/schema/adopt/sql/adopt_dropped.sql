-- Called by adopt. Whether an adoption of table $1 was dropped without marking its rows.
-- Locks nothing.
-- Zero rows: none was.
SELECT d.later_rows FROM outbox_adopt_dropped AS d WHERE d.name = $1
