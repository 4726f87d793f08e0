-- Called by consumers::standing. Whether consumer $1 has caught up just now.
-- Locks its row, FOR UPDATE SKIP LOCKED: waits for nobody.
-- Never zero rows: always one.
SELECT outbox_end_catch_up($1::integer) AS "has_caught_up!"
