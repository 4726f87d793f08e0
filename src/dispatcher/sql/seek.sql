-- Called by claim::statements. The first due row after a position that a claim with these routes does not pass over.
-- Locks nothing.
-- Zero rows: nothing is due after that position.
-- Parameters: routes, from_at, from_id, max_rows, only_heads
--
-- If there is none among `max_rows`, the result is the last of those. A row costs a fraction of what it does in
-- claim.sql, and one statement reads many windows' worth.
SELECT s.available_at AS "at!", s.id AS "id!", s.nth AS "rows!", NOT {{ is_excepted("s") }} AS "is_wanted!"
FROM (SELECT due.*, row_number() OVER in_order AS nth, lead(due.id) OVER in_order IS NULL AS is_last
      FROM (SELECT o.aggregate_id, o.aggregate_type, o.event_type, o.id, o.available_at
            FROM outbox AS o
            WHERE o.status = 'pending'
              AND NOT o.parked
              AND o.available_at <= now()
              AND (o.available_at, o.id) > (@from_at::timestamptz, @from_id::bigint)
            ORDER BY o.available_at, o.id
            LIMIT @max_rows::bigint) AS due
      WINDOW in_order AS (ORDER BY due.available_at, due.id ROWS UNBOUNDED PRECEDING)) AS s
WHERE CASE WHEN s.is_last THEN true
           WHEN {{ is_excepted("s") }} THEN false
           WHEN @only_heads::boolean THEN {{ is_head("s", "NULL") }}
           ELSE true END
LIMIT 1
