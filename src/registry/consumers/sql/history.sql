-- Called by consumers::changes. Among up to $4 messages sent since $2 or else $3 s ago, how many have the types $1.
-- Locks nothing.
-- Never zero rows: always one.
SELECT count(*) FILTER (WHERE m.skip_reason IS NULL AND ARRAY['', m.aggregate_type] && $1::text[]) AS "messages!",
       count(*) = $4::bigint AS "is_capped!", min(m.done_at) AS first_sent_at, now() AS "now!"
FROM (SELECT o.aggregate_type, o.done_at, o.skip_reason
      FROM outbox AS o
      WHERE o.status = 'done'
        AND o.done_at >= coalesce($2::timestamptz, now() - make_interval(secs => $3::double precision), '-infinity')
      ORDER BY o.done_at, o.id
      LIMIT $4::bigint) AS m
