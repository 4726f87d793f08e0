-- Called by Store::unapplied. The $2 messages below the id $1, and whether each lacks its record; NULL if no handler records.
-- Locks nothing. Each step is a statement, so that no snapshot is held over the whole table.
-- Zero rows: all were read.
WITH step AS MATERIALIZED (
    SELECT o.id, o.aggregate_id FROM outbox AS o WHERE o.id < $1::bigint ORDER BY o.id DESC LIMIT $2::bigint
)
SELECT s.id AS "id!", s.aggregate_id AS "aggregate_id!",
       s.id = ANY ((SELECT outbox_unapplied(array_agg(a.id)) FROM step AS a)::bigint[]) AS "is_unapplied?"
FROM step AS s
ORDER BY s.id DESC
