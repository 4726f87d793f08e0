-- Called by inbox::compare_done. Compares the next 10,000 done messages with their records.
-- Locks the row of outbox_sample, then settled responses, SKIP LOCKED: waits for nobody.
-- Never zero rows: always one.
SELECT outbox_compare_done(10000) AS "ended!"
