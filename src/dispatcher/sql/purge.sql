-- Called by dispatcher::purge. Scans up to $2 done rows older than $1 seconds, oldest first, from the position ($3, $4) on, and deletes them, with the payloads that people replaced and the guard rows of their aggregates.
-- Locks the done rows that it may delete, then replaced payloads, then guard rows, FOR UPDATE SKIP LOCKED: waits for nobody, and several purges share the work.
-- Never zero rows: always one, how far it scanned and what was deleted.
--
-- A position, because a scan from the front steps over the index entries of everything deleted since the last vacuum.
--
-- Schedules still need the rows $5, and those done since $6 unless that is NULL. The scan ends there, so those cost nothing.
--
-- A row that overtook an earlier one of its aggregate stays until that is finished: overtaken.sql refuses a retry by it (P2).
-- That is the head check of claim.sql, and hardly ever finds one.
WITH old AS MATERIALIZED (
    SELECT o.id, o.aggregate_id, o.done_at
    FROM outbox AS o
    WHERE o.status = 'done'
      AND o.done_at < least(now() - make_interval(secs => $1::double precision), $6::timestamptz)
      AND (o.done_at, o.id) > ($3::timestamptz, $4::bigint)
    ORDER BY o.done_at, o.id
    LIMIT $2::bigint
), expendable AS MATERIALIZED (
    -- A lock is a write, so the rows that every pass keeps are left out first (P10, P12).
    SELECT d.id, d.done_at
    FROM old AS d
    WHERE d.id NOT IN (SELECT unnest(outbox_unpurgeable(ARRAY(SELECT d.id FROM old AS d)) || $5::bigint[]))
      AND NOT EXISTS (
          SELECT FROM (
              SELECT FROM outbox AS prev
              WHERE (prev.aggregate_id, prev.id) >= (d.aggregate_id, 0::bigint)
                AND (prev.aggregate_id, prev.id) < (d.aggregate_id, d.id)
                AND prev.status IN ('pending', 'processing', 'dead')
              ORDER BY prev.aggregate_id DESC, prev.id DESC
              LIMIT 1) AS nearest)
), locked AS MATERIALIZED (
    SELECT e.id
    FROM expendable AS e
    CROSS JOIN LATERAL (
        SELECT o.status, o.done_at FROM outbox AS o WHERE o.id = e.id LIMIT 1 FOR UPDATE OF o SKIP LOCKED) AS own
    WHERE own.status = 'done' AND own.done_at = e.done_at
), replaced AS MATERIALIZED (
    SELECT r.ctid, r.message_id
    FROM outbox_replaced AS r
    WHERE r.message_id = ANY (ARRAY(SELECT d.id FROM locked AS d))
    FOR UPDATE OF r SKIP LOCKED
), kept AS MATERIALIZED (
    -- These wait for the next purge: the trigger outbox_delete_dependents would block on their locks.
    SELECT r.message_id
    FROM outbox_replaced AS r
    WHERE r.message_id = ANY (ARRAY(SELECT d.id FROM locked AS d))
      AND r.ctid <> ALL (ARRAY(SELECT l.ctid FROM replaced AS l))
), purged AS (
    DELETE FROM outbox AS o
    -- a join to the ids could become a walk through the whole primary key; each row is locked and was checked then
    WHERE o.id = ANY (ARRAY(SELECT d.id FROM locked AS d WHERE d.id <> ALL (ARRAY(SELECT k.message_id FROM kept AS k))))
    RETURNING o.id, o.aggregate_id
), unguarded AS MATERIALIZED (
    -- Whoever enqueues for one of these aggregates again writes its row anew. One that a producer has locked stays.
    SELECT g.ctid
    FROM outbox_guard AS g
    WHERE g.aggregate_id = ANY (ARRAY(SELECT p.aggregate_id FROM purged AS p))
    FOR UPDATE OF g SKIP LOCKED
), released AS (
    DELETE FROM outbox_guard AS g
    WHERE g.ctid = ANY (ARRAY(SELECT u.ctid FROM unguarded AS u))
), forgotten AS (
    DELETE FROM outbox_replaced AS r
    WHERE r.ctid = ANY (ARRAY(
        SELECT l.ctid FROM replaced AS l WHERE l.message_id = ANY (ARRAY(SELECT p.id FROM purged AS p))))
)
SELECT (SELECT count(*) FROM old) < $2::bigint AS "ended!",
       -- The trigger outbox_record_purge recognizes a purge by this name.
       ARRAY(SELECT p.id FROM purged AS p ORDER BY p.id) AS "purged!",
       coalesce((SELECT max(d.done_at) FROM old AS d), $3::timestamptz) AS "reached_at!",
       coalesce((SELECT d.id FROM old AS d ORDER BY d.done_at DESC, d.id DESC LIMIT 1), $4::bigint) AS "reached_id!"
