-- Called by dispatcher::inversions. Which of the messages $1 were tried for the first time after a later message of their aggregate had been, scanning $3 ids behind $2, or, if that is NULL, behind the first of them that could be one.
-- Locks nothing.
-- Never zero rows: always one, how far it scanned and what it found.
--
-- A message that was made due later than it was created, by its producer, a backoff or a message in front of it, was there all the while.
--
-- Each aggregate's rows from the last to the first, each beside the earliest first try of those behind it: one sort, and no join for which an
-- estimate could choose to compare each row with each.
WITH claimed AS MATERIALIZED (
    SELECT own.id, own.aggregate_id, own.first_tried_at, own.is_sent, own.is_new
    FROM unnest($1::bigint[]) AS c (id)
    CROSS JOIN LATERAL (
        SELECT o.id, o.aggregate_id, o.first_tried_at, o.status IN ('done', 'processing') AND o.skip_reason IS NULL AS is_sent,
               o.available_at = o.created_at AS is_new
        FROM outbox AS o
        WHERE o.id = c.id
        LIMIT 1) AS own
), later AS MATERIALIZED (
    SELECT o.id, o.aggregate_id, o.first_tried_at, o.status IN ('done', 'processing') AND o.skip_reason IS NULL AS is_sent
    FROM outbox AS o
    WHERE o.id > coalesce($2::bigint, (SELECT min(c.id) FROM claimed AS c WHERE c.is_new))
    ORDER BY o.id
    LIMIT $3::bigint
), beside AS (
    SELECT e.id, e.first_tried_at,
           min(e.first_tried_at) FILTER (WHERE e.is_sent) OVER (
               PARTITION BY e.aggregate_id ORDER BY e.id DESC ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS overtaken_at
    FROM (SELECT c.id, c.aggregate_id, c.first_tried_at, c.is_sent FROM claimed AS c
          -- An unsent message has overtaken none, and a backlog of those would be most of the sort.
          UNION SELECT * FROM later AS l WHERE l.is_sent) AS e
)
-- Where none of them was tried, a backlog begins.
SELECT (SELECT count(l.first_tried_at) = 0 OR count(*) < $3::bigint FROM later AS l) AS "ended!",
       coalesce((SELECT max(l.id) FROM later AS l), $2::bigint, 0) AS "reached!",
       ARRAY(SELECT b.id FROM beside AS b WHERE b.overtaken_at < b.first_tried_at AND b.id = ANY ($1::bigint[]) ORDER BY b.id) AS "inverted!"
