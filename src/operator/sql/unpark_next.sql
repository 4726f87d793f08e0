-- Called by operator::answer, in the same transaction and after skip.sql: the row behind each of the skipped ones $1 becomes ready.
-- Locks these rows, and waits. Each is locked by nobody else who waits for a row: it is behind a row that is locked here.
-- Zero rows: nothing waits behind them, or what does is not pending.
--
-- A statement of its own: its snapshot is younger than the locks on the skipped rows, so that it sees every row that park.sql
-- parked behind them under those locks.
WITH next AS MATERIALIZED (
    SELECT own.id
    FROM (SELECT skipped.id FROM unnest($1::bigint[]) AS skipped (id) ORDER BY skipped.id) AS skipped
    CROSS JOIN LATERAL (
        SELECT s.aggregate_id
        FROM outbox AS s
        WHERE s.id = skipped.id
        LIMIT 1) AS of
    CROSS JOIN LATERAL (
        SELECT w.id
        FROM outbox AS w
        WHERE (w.aggregate_id, w.id) > (of.aggregate_id, skipped.id)
          AND (w.aggregate_id, w.id) <= (of.aggregate_id, 9223372036854775807::bigint)
          AND w.status IN ('pending', 'processing', 'dead')
        ORDER BY w.aggregate_id, w.id
        LIMIT 1) AS behind
    CROSS JOIN LATERAL (
        SELECT o.id, o.status
        FROM outbox AS o
        WHERE o.id = behind.id
        LIMIT 1
        FOR UPDATE OF o) AS own
    WHERE own.status = 'pending'
)
UPDATE outbox AS o
SET parked = false,
    available_at = greatest(o.available_at, now())
WHERE o.id = ANY (ARRAY(SELECT n.id FROM next AS n))
RETURNING o.id AS "id!"
