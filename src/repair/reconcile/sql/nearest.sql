-- Called by reconcile::nearest. For each of the ids $1, in order: that message, or else the next one.
-- Locks nothing.
-- Never zero rows: one per id, with NULLs if no message has an id that high.
SELECT m.id AS "id?", m.aggregate_id AS "aggregate_id?", m.created_at AS "created_at?"
FROM unnest($1::bigint[]) WITH ORDINALITY AS wanted (id, place)
LEFT JOIN LATERAL (
    SELECT o.id, o.aggregate_id, o.created_at FROM outbox AS o
    WHERE o.id >= wanted.id ORDER BY o.id LIMIT 1) AS m ON true
ORDER BY wanted.place
