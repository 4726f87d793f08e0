-- Called by resend::scan. Of the next 5,000 messages after id $1, those with any time from $2 to before $3.
-- Locks nothing. It reads the table in its own order, since no index has the time of a creation.
-- Never zero rows: always one. `reached` is NULL once all were read.
WITH step AS MATERIALIZED (
    SELECT max(o.id) AS reached, count(*) AS rows,
           array_agg(o.id) FILTER (WHERE o.done_at >= period.since AND o.done_at < period.until
                                      OR o.created_at >= period.since AND o.created_at < period.until) AS ids
    FROM (SELECT m.id, m.created_at, m.done_at FROM outbox AS m WHERE m.id > $1::bigint
          ORDER BY m.id LIMIT (SELECT 5000)) AS o,
         (SELECT coalesce($2::timestamptz, '-infinity'), coalesce($3::timestamptz, 'infinity')) AS period (since, until)
)
SELECT s.reached, s.rows AS "rows!",
       ARRAY(SELECT unnest(s.ids)
             UNION
             SELECT a.message_id FROM outbox_applied AS a
             WHERE a.message_id > $1 AND a.message_id <= s.reached
               AND (a.applied_at < $2 OR a.applied_at >= $3) IS NOT TRUE
             ORDER BY 1) AS "ids!"
FROM step AS s
