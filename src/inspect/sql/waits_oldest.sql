-- Called by inspect::waits. How many aggregates wait for a predecessor, the longest wait, and the $1 that have waited longest.
-- Locks nothing. It reads all waits, of which there are usually none.
-- Never zero rows: always one.
SELECT count(*) AS "aggregates!",
       greatest(extract(epoch FROM now() - min(w.since)), 0)::double precision AS "oldest_seconds!",
       ARRAY(SELECT w.aggregate_id FROM outbox_wait AS w ORDER BY w.since, w.aggregate_id LIMIT $1::bigint) AS "oldest!"
FROM outbox_wait AS w
