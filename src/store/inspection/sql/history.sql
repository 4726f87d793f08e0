-- Called by Store::history. Which of the newest $3 messages before the id $2 are of the aggregate $1, and written in the last $4 seconds where that is given; and how far back this scanned.
-- Locks nothing.
-- Never zero rows: always one, without ids if there is no message before $2.
--
-- Sent messages have no index by aggregate, since claims and finalizes would pay for it with each row. So this reads backwards
-- from a given message, and whoever asks decides how often.
SELECT scanned.found AS "found!",
       scanned.ended AS "ended!",
       scanned.reached_id,
       (SELECT o.created_at FROM outbox AS o WHERE o.id = scanned.reached_id) AS reached_at
FROM (SELECT coalesce(array_agg(o.id) FILTER (
                 WHERE o.aggregate_id = $1::text
                   AND ($4::double precision IS NULL OR o.created_at >= now() - make_interval(secs => $4::double precision))), '{}') AS found,
             count(*) < $3::bigint
                 OR coalesce(max(o.created_at) < now() - make_interval(secs => $4::double precision), false) AS ended,
             min(o.id) AS reached_id
      FROM (SELECT n.id, n.aggregate_id, n.created_at
            FROM outbox AS n
            WHERE n.id < $2::bigint
            ORDER BY n.id DESC
            LIMIT $3::bigint) AS o) AS scanned
