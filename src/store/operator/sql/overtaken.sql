-- Called by Store::overtaken. The last row that was sent, or is on its way, of the aggregate of each of the dead rows $1, among the rows behind the first of these.
-- Locks nothing.
-- Zero rows: nothing of them was sent; the usual case, since a dead head keeps what is behind it from being claimed.
--
-- Sent rows have no index by aggregate: a claim would pay for it with each row. But what was sent past a dead row was claimed
-- before that one died, and so was there by then. So this reads the rows between the first of the dead ones and the newest
-- one there was at any of the deaths, once for all of them, however long ago that was; up to the end only where a person set
-- a row to dead by hand (died_at is NULL). By ids and not by created_at: a clock may be set back, or be a producer's.
--
-- CASE keeps the lookup of aggregates a hashed one and no join, for which an estimate could choose to compare each row with
-- each aggregate; and it keeps the status from choosing a partial index, which would be read from end to end.
--
-- A lease that ran out behind a dead row is taken over by nobody before the dead row is answered. Its dispatcher is gone, or
-- has stopped to send by then: it must not keep the answer waiting for ever.
WITH dead AS MATERIALIZED (
    SELECT own.id, own.aggregate_id, own.newest_at_death
    FROM unnest($1::bigint[]) AS death (id)
    CROSS JOIN LATERAL (
        SELECT o.id, o.aggregate_id, o.status, CASE WHEN o.died_at IS NOT NULL THEN o.newest_at_death END AS newest_at_death
        FROM outbox AS o
        WHERE o.id = death.id
        LIMIT 1) AS own
    -- somebody else may have answered just now, and what was sent since is in order
    WHERE own.status = 'dead'
), deaths AS MATERIALIZED (
    SELECT min(d.id) AS first_id,
           max(coalesce(d.newest_at_death, 9223372036854775807)) AS newest_id
    FROM dead AS d
)
SELECT o.aggregate_id AS "aggregate_id!",
       max(o.id) AS "last_id!",
       bool_or(o.status = 'processing') AS "is_on_its_way!"
FROM outbox AS o
WHERE o.id > (SELECT s.first_id FROM deaths AS s)
  AND o.id <= (SELECT s.newest_id FROM deaths AS s)
  AND CASE WHEN o.aggregate_id IN (SELECT d.aggregate_id FROM dead AS d)
           THEN o.status = 'done' AND o.skip_reason IS NULL OR o.status = 'processing' AND o.lease_until > now()
           ELSE false END
GROUP BY o.aggregate_id
