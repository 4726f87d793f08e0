-- Called by inspect::history_since. The newest $3 messages of the aggregate $1 before the id $2, newest first; if $4 is given, only those created since then.
-- Locks nothing.
-- Zero rows: there are none, or they were purged.
--
-- Whatever precedes a message that was done before $4 is older still, so the search ends there. If the newest
-- thousand have no such message, the page usually fills before that matters.
WITH older AS MATERIALIZED (
    SELECT newest.id
    FROM (SELECT o.id, o.done_at
          FROM outbox AS o
          WHERE (o.aggregate_id, o.id) > ($1::text, 0::bigint)
            AND (o.aggregate_id, o.id) < ($1::text, $2::bigint)
            AND o.status LIKE 'done'
            AND $4::timestamptz IS NOT NULL
          ORDER BY o.aggregate_id DESC, o.id DESC
          LIMIT 1000) AS newest
    WHERE newest.done_at < $4::timestamptz
    LIMIT 1
)
SELECT m.id AS "id!"
FROM ((SELECT o.id
       FROM outbox AS o
       WHERE (o.aggregate_id, o.id) > ($1::text, 0::bigint)
         AND (o.aggregate_id, o.id) < ($1::text, $2::bigint)
         AND o.status IN ('pending', 'processing', 'dead')
         AND ($4::timestamptz IS NULL OR o.created_at >= $4::timestamptz)
       ORDER BY o.aggregate_id DESC, o.id DESC
       LIMIT $3::bigint)
      UNION ALL
      (SELECT o.id
       FROM outbox AS o
       WHERE (o.aggregate_id, o.id) > ($1::text, coalesce((SELECT older.id FROM older), 0))
         AND (o.aggregate_id, o.id) < ($1::text, $2::bigint)
         AND o.status LIKE 'done'
         AND ($4::timestamptz IS NULL OR o.created_at >= $4::timestamptz)
       ORDER BY o.aggregate_id DESC, o.id DESC
       LIMIT $3::bigint)) AS m
ORDER BY m.id DESC
LIMIT $3::bigint
