-- Called by consumers::debts. Up to $4 debts of consumer $1 that precede the claimed messages ($2, $3).
-- Locks nothing.
-- Zero rows: nothing is owed ahead of them.
--
-- An earlier message that is still processing is in the caller's own lane, and has been sent. Another
-- server than $5 may have lost its debt, so there one row that is not due stands for what may be lost.
SELECT d.aggregate_id AS "aggregate_id!", d.message_id AS "id!", d.source, d.moved_to,
       coalesce(m.size_bytes, 0) AS "size_bytes!",
       coalesce(m.status IN ('done', 'processing') OR m.aggregate_id <> d.aggregate_id, true) AS "is_due!",
       $5::timestamptz AS "server!"
FROM (SELECT d.*
      FROM unnest($2::text[], $3::bigint[]) AS head (aggregate_id, id)
      CROSS JOIN LATERAL (
          SELECT * FROM outbox_debt AS d
          WHERE d.consumer_id = $1::integer AND d.aggregate_id = head.aggregate_id AND d.message_id < head.id
          ORDER BY d.message_id
          LIMIT $4::bigint) AS d
      LIMIT $4::bigint) AS d
LEFT JOIN LATERAL (
    SELECT o.status, o.aggregate_id, o.size_bytes FROM outbox AS o WHERE o.id = d.message_id LIMIT 1) AS m ON true
UNION ALL
SELECT '', 0, NULL, NULL, 0, false, $5 WHERE pg_postmaster_start_time() <> $5
ORDER BY "aggregate_id!", "id!"
